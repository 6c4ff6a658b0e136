// Package clients makes clients with their defaults, except for addresses and the send timeout.
// Errors become panics, which fail one check.
package clients

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"remoting/wait"
)

// Seed is the body of the message that creates a topic.
const Seed = "seed"

// NameServers must be set before the first client is made.
var NameServers []string

var instanceCount atomic.Int32

// Must panics on an error.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}

// ProducerOptions are what every producer needs.
func ProducerOptions(group string) []producer.Option {
	return []producer.Option{
		producer.WithNsResolver(resolver()),
		producer.WithCredentials(credentials()),
		producer.WithGroupName(group),
		producer.WithInstanceName(nextInstance()),
		producer.WithSendMsgTimeout(30 * time.Second),
		withLoopback[producer.Option](),
	}
}

// ConsumerOptions are what every consumer needs. A new group starts at the first offset, so that
// it misses no message that is sent while it joins.
func ConsumerOptions(group string) []consumer.Option {
	return []consumer.Option{
		consumer.WithNsResolver(resolver()),
		consumer.WithCredentials(credentials()),
		consumer.WithGroupName(group),
		consumer.WithInstance(nextInstance()),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
		withLoopback[consumer.Option](),
	}
}

// Producer starts a producer.
func Producer(group string, options ...producer.Option) rocketmq.Producer {
	sender, err := rocketmq.NewProducer(append(ProducerOptions(group), options...)...)
	Must(err)
	Must(sender.Start())
	return sender
}

// Message makes a message with a text as its body.
func Message(topic, body string) *primitive.Message {
	return primitive.NewMessage(topic, []byte(body))
}

// Send sends a message or a batch, and waits for the answer.
func Send(sender rocketmq.Producer, messages ...*primitive.Message) *primitive.SendResult {
	result, err := sender.SendSync(context.Background(), messages...)
	Must(err)
	return result
}

// Queues waits until a topic has a route, and returns its queues in the order of consumers.
func Queues(topic string) []*primitive.MessageQueue {
	routes, err := admin.NewAdmin(admin.WithResolver(resolver()), withLoopback[admin.AdminOption]())
	Must(err)
	defer routes.Close()

	var queues []*primitive.MessageQueue
	wait.Until(func() (bool, any) {
		queues, err = routes.FetchPublishMessageQueues(context.Background(), topic)
		return err == nil, err
	})
	slices.SortFunc(queues, compareQueues)
	return queues
}

// Topic sends to chosen queues. A queue is named by its place, since brokers' names differ.
type Topic struct {
	Queues []*primitive.MessageQueue
	name   string
	sender rocketmq.Producer
}

// Create creates a topic by sending Seed to its last queue.
func Create(name string) Topic {
	sender := Producer(name+"-creator", producer.WithQueueSelector(chosenOrLast{}))
	Send(sender, Message(name, Seed))
	return Topic{Queues: Queues(name), name: name, sender: sender}
}

// Send sends a message to one queue.
func (topic Topic) Send(place int, message *primitive.Message) *primitive.SendResult {
	message.Queue = topic.Queues[place]
	return Send(topic.sender, message)
}

// SendBodies sends texts to one queue, in order.
func (topic Topic) SendBodies(place int, bodies ...string) {
	for _, body := range bodies {
		topic.Send(place, Message(topic.name, body))
	}
}

// SendToEach sends each queue a prefix and the queue's place.
func (topic Topic) SendToEach(prefix string) {
	for place := range topic.Queues {
		topic.SendBodies(place, fmt.Sprint(prefix, place))
	}
}

type chosenOrLast struct{}

func (chosenOrLast) Select(message *primitive.Message, all []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	if message.Queue != nil {
		return message.Queue
	}
	return slices.MaxFunc(all, compareQueues)
}

func compareQueues(a, b *primitive.MessageQueue) int {
	return cmp.Or(cmp.Compare(a.BrokerName, b.BrokerName), cmp.Compare(a.QueueId, b.QueueId))
}

// The default resolver would ask a public host.
func resolver() primitive.NsResolver {
	return primitive.NewPassthroughResolver(slices.Clone(NameServers))
}

func credentials() primitive.Credentials {
	return primitive.Credentials{AccessKey: os.Getenv("ACCESS_KEY"), SecretKey: os.Getenv("SECRET_KEY")}
}

// Clients with one instance name would be one member, and only the first would get check-backs.
// The names sort by age, so the oldest member of a group gets the first queues.
func nextInstance() string {
	return fmt.Sprintf("%d-%05d", os.Getpid(), instanceCount.Add(1))
}

// The client has no option for its own address, and does not export the type that holds it.
func withLoopback[Option ~func(*Options), Options any]() Option {
	return func(options *Options) {
		reflect.ValueOf(options).Elem().FieldByName("ClientIP").SetString("127.0.0.1")
	}
}
