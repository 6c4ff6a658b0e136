// Package groups checks how consumers share queues, and where they start.
package groups

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"remoting/clients"
	"remoting/inbox"
	"remoting/wait"
)

type queues = []*primitive.MessageQueue

// takeAll ignores the other members. Those of awaitCommit can stay in the group after their
// shutdown, and would be given queues that nobody reads.
var takeAll = consumer.WithStrategy(func(_, _ string, all queues, _ []string) queues { return all })

// Broadcast gives every message to both members.
func Broadcast(name string) string {
	topic := clients.Create(name)
	model := consumer.WithConsumerModel(consumer.BroadCasting)
	first := inbox.Start(name, inbox.Settings{}, model)
	second := inbox.Start(name, inbox.Settings{}, model)

	topic.SendToEach("m")
	return fmt.Sprint(first.Bodies(len(topic.Queues)), second.Bodies(len(topic.Queues)))
}

// Members divides the queues between two members.
func Members(name string) string {
	topic := clients.Create(name)
	half := len(topic.Queues) / 2
	first, firstShare := member(name)
	awaitShare(firstShare, len(topic.Queues))

	second, secondShare := member(name)
	awaitShare(firstShare, half)
	awaitShare(secondShare, half)

	// A share is counted before the client drops its other queues, whose messages it would still
	// take. Resume rebalances too, and returns only after that.
	first.Consumer.Resume()

	topic.SendToEach("a")
	return fmt.Sprint(first.Bodies(half), second.Bodies(half))
}

// Resume starts a second consumer where the first has stopped.
func Resume(name string) string {
	topic := clients.Create(name)
	topic.SendBodies(0, "a", "b")

	first := inbox.Start(name, inbox.Settings{}, takeAll)
	before := first.Bodies(2)
	awaitCommit(name, topic.Queues[0], 2)
	clients.Must(first.Consumer.Shutdown())

	topic.SendBodies(0, "c", "d")
	second := inbox.Start(name, inbox.Settings{Orderly: true}, takeAll)
	return fmt.Sprintf("before=%v after=%v", before, second.Through("d"))
}

// DefaultStart asks for the last offset, but RocketMQ starts a new group at 0 in a young queue.
func DefaultStart(name string) string {
	topic := clients.Create(name)
	topic.SendBodies(0, "old")

	box := inbox.Start(name, inbox.Settings{}, takeAll, consumer.WithConsumeFromWhere(consumer.ConsumeFromLastOffset))
	awaitCommit(name, topic.Queues[0], 1)
	return fmt.Sprint(box.Bodies(0))
}

// Pull reads from a chosen offset, and from one beyond the end.
func Pull(name string) string {
	topic := clients.Create(name)
	topic.SendBodies(0, "a", "b", "c")
	reader := puller(name)

	// RocketMQ indexes a message after it has answered the send.
	var found *primitive.PullResult
	wait.Until(func() (bool, any) {
		var err error
		found, err = reader.PullFrom(context.Background(), topic.Queues[0], 1, 10)
		return err == nil && found.NextBeginOffset == 3, fmt.Sprint(found, err)
	})
	var bodies []string
	for _, message := range found.GetMessageExts() {
		bodies = append(bodies, string(message.Body))
	}

	beyond, err := reader.PullFrom(context.Background(), topic.Queues[0], 100, 10)
	clients.Must(err)
	return fmt.Sprint(
		"got=", bodies,
		" start=", found.MinOffset,
		" end=", found.MaxOffset,
		" beyond-is-illegal=", beyond.Status == primitive.PullOffsetIllegal,
		" beyond-next=", beyond.NextBeginOffset,
	)
}

// member starts a consumer with the default strategy, and counts the queues that it takes.
func member(name string) (*inbox.Inbox, *atomic.Int32) {
	share := new(atomic.Int32)
	strategy := func(group, id string, all queues, ids []string) queues {
		taken := consumer.AllocateByAveragely(group, id, all, ids)
		if len(all) > 0 && all[0].Topic == name {
			share.Store(int32(len(taken)))
		}
		return taken
	}
	return inbox.Start(name, inbox.Settings{}, consumer.WithStrategy(strategy)), share
}

func awaitShare(share *atomic.Int32, count int) {
	wait.Until(func() (bool, any) { return int(share.Load()) == count, share.Load() })
}

// puller starts a member that takes no queues.
func puller(name string) rocketmq.PullConsumer {
	none := consumer.WithStrategy(func(string, string, queues, []string) queues { return nil })
	reader, err := rocketmq.NewPullConsumer(append(clients.ConsumerOptions(name), none)...)
	clients.Must(err)
	clients.Must(reader.Subscribe(name, consumer.MessageSelector{}))
	clients.Must(reader.Start())
	return reader
}

// awaitCommit waits until the broker has a group's offset. A client asks for it only once, so each
// poll takes a new client, and polls are rare.
func awaitCommit(name string, queue *primitive.MessageQueue, offset int64) {
	wait.Until(func() (bool, any) {
		time.Sleep(3 * time.Second)
		reader := puller(name)
		defer reader.Shutdown()

		stored, err := reader.CurrentOffset(queue)
		clients.Must(err)
		return stored == offset, fmt.Sprint("committed offset ", stored)
	})
}
