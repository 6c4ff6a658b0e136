// Prints the topic hello as a worker on a queue.
package main

import (
	"context"
	"crypto/rand"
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
	// The broker keeps the locks of this session, also while the worker reconnects.
	sessionID    string
	streamNumber int32

	// Guards the fields below, and Send, which allows one caller at a time.
	mutex      sync.Mutex
	stream     mq.QueueService_WorkClient
	hasStopped bool
	waiting    []*mq.Delivery
	running    *mq.Delivery
	// The acks without a result, which the next stream repeats.
	unconfirmed []*mq.StreamingAck
	lastID      int64
}

func main() {
	stopping, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(stopping, restore) // a second signal ends the program at once
	cluster := brokers.New(os.Args[1])
	defer cluster.Close()

	w := &worker{stopping: stopping, sessionID: rand.Text()}
	if err := cluster.Retry(context.Background(), w.work); err != nil {
		log.Fatal(err)
	}
}

func (w *worker) work(conn *grpc.ClientConn) (metadata.MD, error) {
	if w.stopping.Err() != nil && len(w.heldTokens()) == 0 {
		return nil, nil
	}
	stream, err := mq.NewQueueServiceClient(conn).Work(context.Background())
	if err != nil {
		return nil, err
	}
	w.attach(stream, w.heldTokens())
	defer w.detach()
	unregister := context.AfterFunc(w.stopping, func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		stream.Send(&mq.WorkRequest{Action: &mq.WorkRequest_Stop{Stop: &mq.StreamingPullStop{}}})
	})
	defer unregister()

	for {
		response, err := stream.Recv() // also reports why a Send has failed
		if err == io.EOF {
			return nil, nil
		} else if err != nil {
			return stream.Trailer(), err
		}
		w.handle(response)
	}
}

func run(job *mq.Record) mq.AckAction {
	fmt.Println(job.Offset, string(job.Value))
	return mq.AckAction_ACK_ACTION_ACCEPT
}

func (w *worker) heldTokens() (tokens [][]byte) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, ack := range w.unconfirmed {
		tokens = append(tokens, ack.Acks[0].LockTokens...)
	}
	if w.running != nil {
		tokens = append(tokens, w.running.LockToken)
	}
	return tokens
}

func (w *worker) attach(stream mq.QueueService_WorkClient, held [][]byte) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.stream = stream
	w.streamNumber++
	stream.Send(&mq.WorkRequest{Action: &mq.WorkRequest_Start{Start: &mq.WorkStart{
		Group: "workers", Topics: []string{"hello"}, MaxOutstandingRecords: 1,
		SessionId: w.sessionID, StreamNumber: w.streamNumber, HeldLockTokens: held,
	}}})
	w.repeatAcks()
}

func (w *worker) detach() {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.hasStopped = false
	w.waiting = nil // the broker takes back the jobs that the next stream does not name
}

func (w *worker) handle(response *mq.WorkResponse) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	switch event := response.Event.(type) {
	case *mq.WorkResponse_Locked:
		w.waiting = append(w.waiting, event.Locked.Deliveries...)
	case *mq.WorkResponse_Acked:
		w.confirm(event.Acked)
	case *mq.WorkResponse_Reclaim:
		w.returnWaiting()
	case *mq.WorkResponse_Stopped:
		w.hasStopped = true
	}
	w.advance()
}

// serve has its own goroutine, so that the worker can reconnect during a long job.
func (w *worker) serve(delivery *mq.Delivery) {
	action := run(delivery.Record)

	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.acknowledge(&mq.Ack{LockTokens: [][]byte{delivery.LockToken}, Action: action})
	w.running = nil
	w.advance()
}

// advance and the methods below it are called with the mutex held.
func (w *worker) advance() {
	if w.stopping.Err() != nil {
		w.returnWaiting()
	}
	if w.running != nil {
		return
	}
	if len(w.waiting) > 0 {
		w.running = w.waiting[0]
		w.waiting = w.waiting[1:]
		go w.serve(w.running)
	} else if w.hasStopped && len(w.unconfirmed) == 0 {
		w.stream.Send(&mq.WorkRequest{Action: &mq.WorkRequest_Close{Close: &mq.WorkClose{}}})
	}
}

func (w *worker) returnWaiting() {
	for _, delivery := range w.waiting {
		w.acknowledge(&mq.Ack{LockTokens: [][]byte{delivery.LockToken}, Action: mq.AckAction_ACK_ACTION_RETURN})
	}
	w.waiting = nil
}

func (w *worker) acknowledge(acks ...*mq.Ack) {
	w.lastID++
	ack := &mq.StreamingAck{CorrelationId: w.lastID, Acks: acks}
	w.unconfirmed = append(w.unconfirmed, ack)
	w.stream.Send(&mq.WorkRequest{Action: &mq.WorkRequest_Ack{Ack: ack}})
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
