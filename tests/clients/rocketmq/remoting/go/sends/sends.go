// Package sends checks the ways to send, and what arrives of a message.
package sends

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"remoting/clients"
	"remoting/inbox"
	"remoting/wait"
)

const bodyBytesMax = 4 << 20

// Modes sends with an answer, with a callback, and one-way.
func Modes(name string) string {
	sender := clients.Producer(name)
	direct := clients.Send(sender, clients.Message(name, "sync"))

	answers := make(chan error, 2)
	callback := func(_ context.Context, _ *primitive.SendResult, err error) { answers <- err }
	clients.Must(sender.SendAsync(context.Background(), callback, clients.Message(name, "async")))
	wait.Until(func() (bool, any) { return len(answers) > 0, "no callback" })

	clients.Must(sender.SendOneWay(context.Background(), clients.Message(name, "one-way")))
	return fmt.Sprintf("sync-status=%d async-error=%v got=%v", direct.Status, <-answers, consume(name).Bodies(3))
}

// Fields shows what arrives beside the body.
func Fields(name string) string {
	message := clients.Message(name, "hello")
	message.WithTag("red")
	message.WithKeys([]string{"first", "second"})
	message.WithProperty("city", "Zürich 杭州")
	message.Flag = 42
	sent := clients.Send(clients.Producer(name), message)

	got := consume(name).Await(1)[0].Message
	return fmt.Sprint(
		"body=", string(got.Body),
		" topic=", got.Topic,
		" tags=", got.GetTags(),
		" keys=", strings.Fields(got.GetKeys()),
		" flag=", got.Flag,
		" city=", got.GetProperty("city"),
		" offset=", got.QueueOffset,
		" same-id=", got.MsgId == sent.MsgID,
		" same-queue=", got.Queue.QueueId == sent.MessageQueue.QueueId,
	)
}

// Batch sends three messages in one request.
func Batch(name string) string {
	var batch []*primitive.Message
	for _, body := range []string{"a", "b", "c"} {
		batch = append(batch, clients.Message(name, body).WithTag("tag-"+body))
	}
	sent := clients.Send(clients.Producer(name), batch...)

	got := map[int64]string{}
	ids := map[string]bool{}
	for _, delivery := range consume(name).Await(len(batch)) {
		got[delivery.Message.QueueOffset] = delivery.Body + "/" + delivery.Message.GetTags()
		ids[delivery.Message.MsgId] = true
	}
	return fmt.Sprintf("offset=%d distinct-ids=%d got=%v", sent.QueueOffset, len(ids), got)
}

// Selector shows the order of each sharding key.
func Selector(name string) string {
	clients.Create(name)
	sender := clients.Producer(name, producer.WithQueueSelector(producer.NewHashQueueSelector()))
	for number := range 12 {
		message := clients.Message(name, fmt.Sprint(number))
		message.WithShardingKey(fmt.Sprint("key-", number%4))
		clients.Send(sender, message)
	}

	got := map[string][]string{}
	for _, delivery := range inbox.Start(name, inbox.Settings{Orderly: true}).Await(12) {
		key := delivery.Message.GetShardingKey()
		got[key] = append(got[key], delivery.Body)
	}
	return fmt.Sprint(got)
}

// Big sends bodies that the client compresses. Random bytes grow by that, so they stay below the limit.
func Big(name string) string {
	random := make([]byte, bodyBytesMax-8192)
	rand.Read(random)
	bodies := map[string]string{
		"random": string(random),
		"text":   strings.Repeat("some text ", 10_000),
		"zeros":  strings.Repeat("\x00", bodyBytesMax),
	}
	sender := clients.Producer(name)
	for tag, body := range bodies {
		clients.Send(sender, clients.Message(name, body).WithTag(tag))
	}

	got := map[string]string{}
	for _, delivery := range consume(name).Await(len(bodies)) {
		tag := delivery.Message.GetTags()
		got[tag] = fmt.Sprintf("%d,same=%t", len(delivery.Body), delivery.Body == bodies[tag])
	}
	return fmt.Sprint(got)
}

// Delay shows whether a delay level or a timer is early.
func Delay(name string) string {
	topic := clients.Create(name)
	box := consume(name)

	// A consumer that is still joining would hide an early delivery.
	topic.SendBodies(0, "now")
	box.Await(1)

	dueMs := time.Now().UnixMilli() + 5000
	topic.Send(0, clients.Message(name, "level").WithDelayTimeLevel(2))
	timed := clients.Message(name, "time")
	timed.WithProperty("TIMER_DELIVER_MS", fmt.Sprint(dueMs))
	topic.Send(0, timed)

	early := map[string]bool{}
	for _, delivery := range box.Await(3)[1:] {
		early[delivery.Body] = delivery.Arrival.UnixMilli() < dueMs
	}
	return fmt.Sprint("early=", early)
}

func consume(topic string) *inbox.Inbox {
	clients.Queues(topic)
	return inbox.Start(topic, inbox.Settings{})
}
