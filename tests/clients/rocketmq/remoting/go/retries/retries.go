// Package retries checks what becomes of a message whose listener fails.
package retries

import (
	"fmt"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"remoting/clients"
	"remoting/inbox"
)

const firstRetry = 10 * time.Second

// Concurrent gets a message again through the group's retry topic.
func Concurrent(name string) string {
	sent := clients.Create(name).Send(0, poison(name))

	got := inbox.Start(name, inbox.Settings{Fails: isFirstPoison}).Await(2)
	pauseMs := got[1].Arrival.UnixMilli() - got[0].Arrival.UnixMilli()
	return fmt.Sprintf("%v early=%t %s", got, pauseMs < firstRetry.Milliseconds(), describe(got[1], sent))
}

// Orderly suspends a queue once.
func Orderly(name string) string {
	clients.Create(name).SendBodies(0, "a", "poison", "b")

	return fmt.Sprint(inbox.Start(name, inbox.Settings{Orderly: true, Fails: isFirstPoison}).Await(4))
}

// DeadConcurrent fails a message until it is a dead letter.
func DeadConcurrent(name string) string {
	return dead(name, inbox.Settings{Fails: isPoison})
}

// DeadOrderly does the same in an orderly consumer, which dials the message's store host for that.
func DeadOrderly(name string) string {
	return dead(name, inbox.Settings{Orderly: true, Fails: isPoison})
}

// InNamespace has a namespace in the names of the topic, the group and the retry topic.
func InNamespace(name string) string {
	clients.Create(name).SendBodies(0, "outside")
	clients.Send(clients.Producer(name, producer.WithNamespace("tenant")), poison(name))
	clients.Queues("tenant%" + name)

	got := inbox.Start(name, inbox.Settings{Fails: isFirstPoison}, consumer.WithNamespace("tenant")).Await(2)
	return fmt.Sprintf("%v topics=[%s %s]", got, got[0].Topic, got[1].Topic)
}

func dead(name string, settings inbox.Settings) string {
	sent := clients.Create(name).Send(0, poison(name))
	box := inbox.Start(name, settings, consumer.WithMaxReconsumeTimes(1))
	box.Await(2)

	topic := "%DLQ%" + name
	clients.Queues(topic)
	letter := inbox.Start(topic, inbox.Settings{Group: name + "-inspector"}).Await(1)[0]
	return fmt.Sprintf("%v dead=%v %s", box.Await(2), letter, describe(letter, sent))
}

func poison(topic string) *primitive.Message {
	message := clients.Message(topic, "poison").WithTag("red")
	message.WithProperty("note", "kept")
	return message
}

func isPoison(delivery inbox.Delivery) bool {
	return delivery.Body == "poison"
}

func isFirstPoison(delivery inbox.Delivery) bool {
	return isPoison(delivery) && delivery.ReconsumeTimes == 0
}

func describe(delivery inbox.Delivery, sent *primitive.SendResult) string {
	return fmt.Sprint(
		"topic=", delivery.Topic,
		" retry-topic=", delivery.Message.GetProperty("RETRY_TOPIC"),
		" same-id=", delivery.Message.MsgId == sent.MsgID,
		" tags=", delivery.Message.GetTags(),
		" note=", delivery.Message.GetProperty("note"),
	)
}
