// Package inbox records what a push consumer is given, without the seed of its topic.
package inbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"remoting/clients"
	"remoting/wait"
)

// Delivery copies the fields that the client changes when the listener fails.
type Delivery struct {
	Message        *primitive.MessageExt
	Body           string
	Topic          string
	ReconsumeTimes int32
	Arrival        time.Time
}

func (delivery Delivery) String() string {
	return fmt.Sprintf("%.20s#%d", delivery.Body, delivery.ReconsumeTimes)
}

// Settings may be empty: a concurrent consumer of everything, in a group named like the topic.
type Settings struct {
	Group   string
	Filter  consumer.MessageSelector
	Orderly bool
	Fails   func(Delivery) bool
}

// Inbox is a running push consumer.
type Inbox struct {
	Consumer   rocketmq.PushConsumer
	settings   Settings
	mutex      sync.Mutex
	deliveries []Delivery
}

// Start starts a consumer of a topic that has a route.
func Start(topic string, settings Settings, options ...consumer.Option) *Inbox {
	all := clients.ConsumerOptions(cmp.Or(settings.Group, topic))
	all = append(all, consumer.WithConsumerOrder(settings.Orderly))
	push, err := rocketmq.NewPushConsumer(append(all, options...)...)
	clients.Must(err)

	box := &Inbox{Consumer: push, settings: settings}
	clients.Must(push.Subscribe(topic, settings.Filter, box.take))
	clients.Must(push.Start())
	return box
}

// Await waits for at least so many deliveries, and returns all.
func (box *Inbox) Await(count int) []Delivery {
	var got []Delivery
	wait.Until(func() (bool, any) {
		box.mutex.Lock()
		defer box.mutex.Unlock()
		got = slices.Clone(box.deliveries)
		return len(got) >= count, got
	})
	return got
}

// Bodies waits for at least so many deliveries, and returns all bodies, sorted.
func (box *Inbox) Bodies(count int) []string {
	got := bodies(box.Await(count))
	slices.Sort(got)
	return got
}

// Through waits for a body, and returns all bodies in the order of their arrival.
func (box *Inbox) Through(last string) []string {
	var got []string
	wait.Until(func() (bool, any) {
		got = bodies(box.Await(0))
		return slices.Contains(got, last), got
	})
	return got
}

func (box *Inbox) take(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
	message := messages[0]
	delivery := Delivery{message, string(message.Body), message.Topic, message.ReconsumeTimes, time.Now()}
	if delivery.Body == clients.Seed {
		return consumer.ConsumeSuccess, nil
	}

	box.mutex.Lock()
	defer box.mutex.Unlock()
	box.deliveries = append(box.deliveries, delivery)

	if box.settings.Fails == nil || !box.settings.Fails(delivery) {
		return consumer.ConsumeSuccess, nil
	}
	if box.settings.Orderly {
		return consumer.SuspendCurrentQueueAMoment, nil
	}
	return consumer.ConsumeRetryLater, nil
}

func bodies(deliveries []Delivery) []string {
	var all []string
	for _, delivery := range deliveries {
		all = append(all, delivery.Body)
	}
	return all
}
