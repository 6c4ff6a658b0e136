package mq

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

const (
	// heartbeatTimeout lets the broker notice a frozen worker behind a proxy that answers pings itself.
	heartbeatTimeout  = time.Minute
	heartbeatInterval = heartbeatTimeout / 4
)

// A worker keeps a session on the Work call. One goroutine owns its state. A job moves from the handlers to the acks, and is
// forgotten when the broker has answered.
type worker struct {
	client *Client
	start  *mqv1.WorkStart
	retry  *retry

	stream *stream[mqv1.WorkRequest, mqv1.WorkResponse]
	// isOpen is set from the stream's first response until the session is closed.
	isOpen      bool
	heartbeatAt time.Time

	handlers *handlers
	// held has the jobs that wait, run, or wait for their sends.
	held map[*lockedJob]bool
	acks acks

	isStopping  bool
	hasSentStop bool
	hasStopped  bool
	// hasEnded is set when no further stream will be opened.
	hasEnded bool
	giveUpAt time.Time
	failure  *Error
}

func runWorker(ctx context.Context, client *Client, start *mqv1.WorkStart, handler JobHandler) *Error {
	stopping, stop := context.WithCancel(ctx)
	defer stop()
	parent, cancelHandlers := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelHandlers()

	w := &worker{client: client, start: start, retry: client.newRetry(), held: map[*lockedJob]bool{}}
	w.handlers = &handlers{
		client:      client,
		handler:     handler,
		concurrency: int(start.GetConcurrency()),
		stopping:    stopping,
		parent:      parent,
		hasOutcomes: make(chan struct{}, 1),
	}
	return w.run(ctx, func() {
		stop()
		cancelHandlers()
	})
}

// run calls abort when the session has failed for good.
func (w *worker) run(ctx context.Context, abort func()) *Error {
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()

	stopping := ctx.Done()
	for !w.isFinished() {
		w.advance()
		select {
		case response := <-w.stream.channel():
			w.received(response)
		case <-w.handlers.hasOutcomes:
			for _, outcome := range w.handlers.takeOutcomes() {
				delete(w.held, outcome.job)
				w.acks.add(outcome.job.token, outcome.decision)
			}
		case <-stopping:
			stopping = nil
		case now := <-ticker.C:
			w.tick(now)
		}

		w.isStopping = ctx.Err() != nil || w.failure != nil
		if w.failure != nil {
			abort()
		}
	}

	w.stream.abandon()
	if w.failure == nil && len(w.acks.heldTokens()) > 0 {
		problem := "the last acknowledgements are unconfirmed, so their jobs may run again"
		return &Error{Reason: errUnavailable, Message: problem, Transient: true, OutcomeUnknown: true}
	}
	return w.failure
}

func (w *worker) isFinished() bool {
	if !w.isStopping || len(w.held) > 0 {
		return false
	}
	if w.giveUpAt.IsZero() {
		w.giveUpAt = time.Now().Add(closeTimeout)
	}
	return (w.stream == nil && (w.hasEnded || w.acks.isEmpty())) || time.Now().After(w.giveUpAt)
}

// advance sends the requests that the state calls for.
func (w *worker) advance() {
	if w.stream == nil && !w.hasEnded {
		w.connect()
	}
	if w.isStopping {
		w.returnWaiting()
	}
	if !w.isOpen {
		return
	}

	if w.isStopping && !w.hasSentStop {
		w.hasSentStop = true
		w.stream.send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Stop{Stop: &mqv1.StreamingPullStop{}}})
	}
	if !w.acks.isInFlight() {
		w.acks.send(w.stream.send)
	}
	if w.hasStopped && len(w.held) == 0 && w.acks.isEmpty() {
		w.isOpen = false
		w.hasEnded = true
		w.stream.send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Close{Close: &mqv1.WorkClose{}}})
		w.stream.halfClose()
	}
}

func (w *worker) connect() {
	w.start.StreamNumber++
	start := proto.CloneOf(w.start)
	start.HeldLockTokens = w.acks.heldTokens()
	for job := range w.held {
		start.HeldLockTokens = append(start.HeldLockTokens, job.token)
	}
	if w.isStopping {
		start.Concurrency = proto.Int32(0)
	}

	first := &mqv1.WorkRequest{Action: &mqv1.WorkRequest_Start{Start: start}}
	w.stream = openStream[mqv1.WorkRequest, mqv1.WorkResponse](w.retry, mqv1.QueueService_Work_FullMethodName, first)
}

func (w *worker) received(response *mqv1.WorkResponse) {
	if response == nil {
		w.disconnected(w.stream.err)
		return
	}

	switch event := response.Event.(type) {
	case *mqv1.WorkResponse_Started:
		w.isOpen = true
	case *mqv1.WorkResponse_Locked:
		w.locked(event.Locked)
	case *mqv1.WorkResponse_Acked:
		if err := w.acks.answered(event.Acked); err != nil {
			w.client.config.Logger.Warn("mq: a job may run again", "group", w.start.Group, "error", err)
		}
	case *mqv1.WorkResponse_Reclaim:
		w.returnWaiting()
	case *mqv1.WorkResponse_Stopped:
		w.hasStopped = true
	}
}

func (w *worker) locked(locked *mqv1.LockedRecords) {
	now := time.Now()
	hold := time.Duration(locked.LockMs) * time.Millisecond
	jobs := make([]*lockedJob, len(locked.Deliveries))
	for index, delivery := range locked.Deliveries {
		job := Job{receivedRecord(locked.TopicPartition, delivery.Record), int(delivery.Attempt)}
		jobs[index] = &lockedJob{job, delivery.LockToken, now.Add(hold / 2), now.Add(hold)}
		w.held[jobs[index]] = true
	}
	w.handlers.add(jobs)
}

func (w *worker) tick(now time.Time) {
	if w.handlers.isOverdue(now) {
		w.returnWaiting()
	}
	if !w.isOpen {
		return
	}

	// Acknowledgements do not wait longer than a tick for those in flight, which an unavailable partition may hold up.
	w.acks.retryRefused()
	w.acks.send(w.stream.send)
	if now.After(w.heartbeatAt) {
		w.heartbeatAt = now.Add(heartbeatInterval)
		w.stream.send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Heartbeat{Heartbeat: &mqv1.WorkHeartbeat{}}})
	}
}

// returnWaiting gives back the jobs that no handler has seen. No attempt is counted for them.
func (w *worker) returnWaiting() {
	for _, job := range w.handlers.takeWaiting() {
		delete(w.held, job)
		w.acks.add(job.token, giveBack)
	}
}

func (w *worker) disconnected(err *Error) {
	w.stream = nil
	w.isOpen = false
	w.hasSentStop = false
	w.hasStopped = false
	w.acks.retryAll()
	w.returnWaiting()

	switch {
	case w.hasEnded:
	case err.Transient:
		w.client.config.Logger.Warn("mq: the worker is reconnecting", "group", w.start.Group, "error", err)
	default:
		w.hasEnded = true
		w.failure = err
	}
}
