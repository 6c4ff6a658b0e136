// Prints the topic hello as a worker on a queue.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"example/brokers"
	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

type worker struct {
	stopping context.Context
	// A stream allows one Send at a time, and a signal sends from another goroutine.
	sending sync.Mutex
	stream  mq.QueueService_StreamingPullClient
	// The acks without a result, which the next stream repeats.
	unconfirmed []*mq.StreamingAck
	lastID      int64
}

func main() {
	stopping, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(stopping, restore) // a second signal ends the program at once
	cluster := brokers.New(os.Args[1])
	defer cluster.Close()

	w := &worker{stopping: stopping}
	if err := cluster.Retry(context.Background(), w.work); err != nil {
		log.Fatal(err)
	}
}

func (w *worker) work(conn *grpc.ClientConn) (metadata.MD, error) {
	if w.stopping.Err() != nil && len(w.unconfirmed) == 0 {
		return nil, nil
	}
	// With this header, the job in progress stays locked when the broker restarts.
	ctx := metadata.AppendToOutgoingContext(context.Background(), "mq-keep-locks", "true")
	stream, err := mq.NewQueueServiceClient(conn).StreamingPull(ctx)
	if err != nil {
		return nil, err
	}
	w.stream = stream

	// One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
	start := &mq.StreamingPullStart{Group: "workers", Topics: []string{"hello"}, MaxOutstandingRecords: 1, LockMs: 30 * 60_000}
	stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Start{Start: start}})
	w.repeatAcks()
	unregister := context.AfterFunc(w.stopping, func() {
		w.sending.Lock()
		defer w.sending.Unlock()
		stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Stop{Stop: &mq.StreamingPullStop{}}})
	})
	defer unregister()

	hasStopped := false
	for {
		response, err := stream.Recv() // also reports why a Send has failed
		if err == io.EOF {
			return nil, nil
		} else if err != nil {
			return stream.Trailer(), err
		}
		if result := response.GetAcked(); result != nil {
			w.confirm(result)
		}
		for _, delivery := range response.GetLocked().GetDeliveries() {
			w.acknowledge(&mq.Ack{LockTokens: [][]byte{delivery.LockToken}, Action: w.run(delivery.Record)})
		}
		hasStopped = hasStopped || response.GetStopped() != nil
		if hasStopped && len(w.unconfirmed) == 0 {
			w.sending.Lock()
			stream.CloseSend()
			w.sending.Unlock()
		}
	}
}

func (w *worker) run(job *mq.Record) mq.AckAction {
	if w.stopping.Err() != nil {
		return mq.AckAction_ACK_ACTION_RETURN
	}
	fmt.Println(job.Offset, string(job.Value))
	return mq.AckAction_ACK_ACTION_ACCEPT
}

func (w *worker) acknowledge(acks ...*mq.Ack) {
	w.lastID++
	ack := &mq.StreamingAck{CorrelationId: w.lastID, Acks: acks}
	w.unconfirmed = append(w.unconfirmed, ack)

	w.sending.Lock()
	defer w.sending.Unlock()
	w.stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Ack{Ack: ack}})
}

func (w *worker) repeatAcks() {
	repeated := w.unconfirmed
	w.unconfirmed = nil
	for _, ack := range repeated {
		w.acknowledge(ack.Acks...)
	}
}

func (w *worker) confirm(result *mq.AckResult) {
	for _, failure := range result.Failures {
		if failure.Error.Retriable || failure.Error.Reason == mq.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN {
			w.repeatAcks()
			return
		}
		log.Print("a job may run again: ", failure.Error.Message)
	}
	isAnswered := func(ack *mq.StreamingAck) bool { return ack.CorrelationId <= result.CorrelationId }
	w.unconfirmed = slices.DeleteFunc(w.unconfirmed, isAnswered)
}
