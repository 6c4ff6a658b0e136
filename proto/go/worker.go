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

	// A worker that holds jobs sends a heartbeat after each second of silence, and leaves the broker after three, well before its
	// session would end. It counts ticks, so that a stall of its own process is not taken for silence.
	probeTicks      = int(time.Second / tickInterval)
	maxSilenceTicks = 3 * probeTicks
	maxSilence      = time.Duration(maxSilenceTicks) * tickInterval
)

// A worker keeps a session on the Work call. One goroutine owns its state. A job moves from the handlers to the acks, and is
// forgotten when the broker has answered.
type worker struct {
	client *Client
	start  *mqv1.WorkStart
	retry  *retry

	stream *stream[mqv1.WorkRequest, mqv1.WorkResponse]
	// isOpen is set from the stream's first response until the session is closed.
	isOpen bool
	// isResuming is set if the stream has named locks that it keeps.
	isResuming   bool
	heartbeatAt  time.Time
	silenceTicks int

	handlers *handlers
	// values is the context of Work, without its cancellation.
	values   context.Context
	held     heldJobs
	acks     acks
	renewals chan ack

	stopTimeout time.Duration
	isStopping  bool
	hasSentStop bool
	hasStopped  bool
	// hasEnded is set when no further stream will be opened.
	hasEnded bool
	giveUpAt time.Time
	failure  *Error
}

func runWorker(ctx context.Context, client *Client, start *mqv1.WorkStart, stopTimeout time.Duration, handler JobHandler) error {
	stopping, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	w := &worker{
		client:      client,
		start:       start,
		retry:       client.newRetry(),
		values:      context.WithoutCancel(ctx),
		held:        newHeldJobs(),
		renewals:    make(chan ack),
		stopTimeout: stopTimeout,
	}
	w.handlers = &handlers{
		handler:     handler,
		concurrency: int(start.GetConcurrency()),
		stopping:    stopping,
		stop:        stop,
		hasOutcomes: make(chan struct{}, 1),
	}

	if err := w.run(); err != nil {
		return err
	}
	if context.Cause(stopping) == errHandlerExited {
		return errHandlerExited
	}
	return nil
}

func (w *worker) run() *Error {
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()

	stopping := w.handlers.stopping.Done()
	var stopDeadline <-chan time.Time
	for !w.isFinished() {
		w.advance()
		select {
		case response := <-w.stream.channel():
			w.received(response)
		case <-w.handlers.hasOutcomes:
			w.answerOutcomes()
		case renewal := <-w.renewals:
			w.acks.add(renewal)
		case <-stopping:
			stopping = nil
			if w.stopTimeout > 0 {
				stopDeadline = time.After(w.stopTimeout)
			}
		case <-stopDeadline:
			w.abandonRunning()
		case <-ticker.C:
			w.tick(time.Now())
		}
		w.isStopping = w.handlers.stopping.Err() != nil
	}

	w.stream.abandon()
	if w.failure == nil && len(w.acks.heldTokens()) > 0 {
		problem := "the last acknowledgements are unconfirmed, so their jobs may run again"
		return &Error{Reason: errUnavailable, Message: problem, Transient: true, OutcomeUnknown: true}
	}
	return w.failure
}

func (w *worker) isFinished() bool {
	if !w.isStopping || !w.held.isEmpty() {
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
		w.send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Stop{Stop: &mqv1.StreamingPullStop{}}})
	}
	if !w.acks.isInFlight() {
		w.acks.send(w.send)
	}
	if w.hasStopped && w.held.isEmpty() && w.acks.isEmpty() {
		w.isOpen = false
		w.hasEnded = true
		w.send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Close{Close: &mqv1.WorkClose{}}})
		w.stream.halfClose()
	}
}

// send gives up on a broker that does not read. Flow control would otherwise block this goroutine, and with it the ticks.
func (w *worker) send(request *mqv1.WorkRequest) {
	// The only acknowledgement in flight cannot block, because the broker has read the ones before it.
	if request.GetAck() == nil || len(w.acks.sent) > 1 {
		giveUp := time.AfterFunc(maxSilence, w.stream.dropSilent)
		defer giveUp.Stop()
	}
	w.stream.send(request)
}

func (w *worker) connect() {
	w.start.StreamNumber++
	start := proto.CloneOf(w.start)
	start.HeldLockTokens = w.acks.heldTokens()
	for _, job := range w.held.byToken {
		start.HeldLockTokens = append(start.HeldLockTokens, job.lock.token)
	}
	w.isResuming = len(start.HeldLockTokens) > 0
	if w.isStopping {
		start.Concurrency = proto.Int32(0)
	}

	first := &mqv1.WorkRequest{Action: &mqv1.WorkRequest_Start{Start: start}}
	w.stream = openStream[mqv1.WorkRequest, mqv1.WorkResponse](w.retry, mqv1.QueueService_Work_FullMethodName, first)
}

func (w *worker) received(response *mqv1.WorkResponse) {
	w.silenceTicks = 0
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
		w.acked(event.Acked)
	case *mqv1.WorkResponse_Lost:
		w.lost(event.Lost)
	case *mqv1.WorkResponse_Reclaim:
		w.returnWaiting()
	case *mqv1.WorkResponse_Stopped:
		w.hasStopped = true
	}
}

func (w *worker) tick(now time.Time) {
	if w.handlers.isOverdue(now) {
		w.returnWaiting()
	}
	for _, job := range w.held.overdue(now) {
		w.timeOut(job)
	}

	if w.expectsPromptResponses() {
		w.silenceTicks++
	} else {
		w.silenceTicks = 0
	}
	if w.silenceTicks >= maxSilenceTicks {
		w.stream.dropSilent()
		return
	}
	if !w.isOpen {
		return
	}

	// Acknowledgements do not wait longer than a tick for those in flight, which an unavailable partition may hold up.
	w.acks.retryRefused()
	w.acks.send(w.send)
	isProbeDue := w.silenceTicks > 0 && w.silenceTicks%probeTicks == 0
	if isProbeDue || now.After(w.heartbeatAt) {
		w.heartbeatAt = now.Add(heartbeatInterval)
		w.send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Heartbeat{Heartbeat: &mqv1.WorkHeartbeat{}}})
	}
}

// expectsPromptResponses is true while silence puts a job at risk.
func (w *worker) expectsPromptResponses() bool {
	if w.stream == nil || !w.stream.hasDialed() {
		return false
	}
	// A broker starts a stream without locks only after it has waited for unavailable partitions.
	if !w.isOpen && !w.isResuming {
		return false
	}
	return !w.held.isEmpty() || !w.acks.isEmpty()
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
		w.handlers.stop(err)
		for _, job := range w.held.byToken {
			job.lose(ErrJobLost)
		}
	}
}
