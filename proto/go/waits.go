package mq

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

const (
	// maxWaitTime is the longest wait on a broker, which is not told when a caller gives up. Longer waits are renewed.
	maxWaitTime = time.Minute
	// answerGrace is how late an answer may be before the broker counts as silent. A proxy may answer pings itself.
	answerGrace = 10 * time.Second
	// maxOpenWaitsCount is the number of waits at which a broker stops reading.
	maxOpenWaitsCount    = 100_000
	maxMessageWaitsCount = 1_000
	// waitsTickInterval is how often refused waits are repeated.
	waitsTickInterval = 250 * time.Millisecond
	// maxRefusalsCount is how often one broker may refuse a wait in a row. The broker may be cut off from its peers.
	maxRefusalsCount = 8
	// waitsIdleTime keeps the stream open for the next call of a sequence.
	waitsIdleTime = 2 * time.Second
)

// waits passes a client's waits to its waitSession, which runs only while it is needed.
type waits struct {
	client *Client
	// hasArrivals is signalled when arrivals becomes non-empty.
	hasArrivals chan struct{}

	mu        sync.Mutex
	arrivals  []*wait
	isRunning bool
}

// A wait is one call of JobHandle.Wait.
type wait struct {
	// deadline is zero if there is none.
	deadline    time.Time
	isAbandoned atomic.Bool
	// lastErr is the transient error that keeps the wait from a broker, or nil.
	lastErr atomic.Pointer[Error]
	// ended is closed when status or err is set.
	ended  chan struct{}
	status *mqv1.JobStatus
	err    *Error

	// The session's goroutine owns the fields below.
	job           *mqv1.JobRef
	answerBy      time.Time
	refusalsCount int
}

func (w *waits) await(ctx context.Context, job *mqv1.JobRef) (*mqv1.JobStatus, *Error) {
	if ctx.Err() != nil {
		return nil, contextError(ctx, nil)
	}
	entry := &wait{job: job, ended: make(chan struct{})}
	entry.deadline, _ = ctx.Deadline()
	w.add(entry)

	select {
	case <-entry.ended:
		return entry.status, entry.err
	case <-w.client.lifetime.Done():
		return nil, closedError()
	case <-ctx.Done():
		entry.isAbandoned.Store(true)
		return nil, contextError(ctx, entry.lastErr.Load()).withOutcome(false)
	}
}

func (w *waits) add(entry *wait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.client.lifetime.Err() != nil {
		return
	}

	w.arrivals = append(w.arrivals, entry)
	select {
	case w.hasArrivals <- struct{}{}:
	default:
	}
	if !w.isRunning {
		w.isRunning = true
		session := &waitSession{waits: w, retry: w.client.newRetry(), open: map[int64]*wait{}}
		go session.run()
	}
}

func (w *waits) takeArrivals() []*wait {
	w.mu.Lock()
	defer w.mu.Unlock()
	arrivals := w.arrivals
	w.arrivals = nil
	return arrivals
}

// retire leaves later waits to a new session. It returns false if a wait has arrived meanwhile.
func (w *waits) retire() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isRunning = len(w.arrivals) > 0
	return !w.isRunning
}

func (w *wait) end(status *mqv1.JobStatus, err *Error) {
	w.status = status
	w.err = err
	close(w.ended)
}

func (w *wait) isUnwanted(now time.Time) bool {
	return w.isAbandoned.Load() || (!w.deadline.IsZero() && !now.Before(w.deadline))
}

// A waitSession keeps waits on the AwaitJobs call. One goroutine owns its state, in which each wait is unsent, open or refused.
type waitSession struct {
	waits *waits
	retry *retry

	stream *stream[mqv1.AwaitJobsRequest, mqv1.AwaitJobsResponse]
	// opening is nil once the stream takes further messages.
	opening <-chan struct{}

	unsent []*wait
	// open has the waits that the broker has not answered, by correlation id. Some may be abandoned.
	open    map[int64]*wait
	lastID  int64
	refused []*wait
	busyAt  time.Time
}

func (s *waitSession) run() {
	ticker := time.NewTicker(waitsTickInterval)
	defer ticker.Stop()
	defer func() { s.stream.abandon() }()

	for {
		s.unsent = append(s.unsent, s.waits.takeArrivals()...)
		s.advance()

		select {
		case <-s.waits.hasArrivals:
		case <-s.opening:
			s.opening = nil
		case response := <-s.stream.channel():
			s.received(response)
		case <-ticker.C:
			if isIdle := s.tick(time.Now()); isIdle && s.waits.retire() {
				return
			}
		case <-s.waits.client.lifetime.Done():
			return
		}
	}
}

// advance sends the unsent waits, on a new stream if there is none.
func (s *waitSession) advance() {
	for s.opening == nil {
		request := s.nextRequest(time.Now())
		if request == nil {
			return
		}

		if s.stream == nil {
			s.stream = openStream[mqv1.AwaitJobsRequest, mqv1.AwaitJobsResponse](s.retry, mqv1.JobService_AwaitJobs_FullMethodName, request)
			s.opening = s.stream.opened
			return
		}
		// Flow control would block this goroutine for as long as a broker does not read.
		giveUp := time.AfterFunc(answerGrace, s.stream.dropSilent)
		s.stream.send(request)
		giveUp.Stop()
	}
}

// nextRequest returns nil if nothing can be sent.
func (s *waitSession) nextRequest(now time.Time) *mqv1.AwaitJobsRequest {
	var messages []*mqv1.JobWait
	for len(s.unsent) > 0 && len(messages) < maxMessageWaitsCount && len(s.open) < maxOpenWaitsCount {
		entry := s.unsent[0]
		s.unsent[0] = nil
		s.unsent = s.unsent[1:]
		if entry.isUnwanted(now) {
			continue
		}

		duration := maxWaitTime
		if !entry.deadline.IsZero() {
			duration = min(duration, entry.deadline.Sub(now))
		}
		waitMs, _ := milliseconds("the wait", duration)
		entry.answerBy = now.Add(duration + answerGrace)
		s.lastID++
		s.open[s.lastID] = entry
		messages = append(messages, &mqv1.JobWait{CorrelationId: s.lastID, Job: entry.job, WaitMs: waitMs})
	}

	if len(messages) == 0 {
		return nil
	}
	s.busyAt = now
	return &mqv1.AwaitJobsRequest{Waits: messages}
}

func (s *waitSession) received(response *mqv1.AwaitJobsResponse) {
	if response == nil {
		s.disconnected(s.stream.err)
		return
	}

	var lasting *Error
	for _, answer := range response.Answers {
		entry := s.open[answer.CorrelationId]
		if entry == nil {
			continue
		}
		delete(s.open, answer.CorrelationId)

		s.answered(entry, answer)
		if entry.refusalsCount >= maxRefusalsCount {
			lasting = entry.lastErr.Load()
		}
	}

	if lasting != nil {
		s.stream.abandon()
		s.disconnected(s.retry.failed(lasting))
	}
}

func (s *waitSession) answered(entry *wait, answer *mqv1.JobAnswer) {
	if answer.Error != nil {
		if err := itemError(answer.Error); err.Transient {
			entry.lastErr.Store(err)
			entry.refusalsCount++
			s.refused = append(s.refused, entry)
		} else {
			entry.end(nil, err)
		}
		return
	}
	if jobState(answer.Status).HasEnded() {
		entry.end(answer.Status, nil)
		return
	}

	// With only an ID, the renewal could find a later job than the one that was awaited.
	if entry.job.Offset == nil {
		entry.job = proto.CloneOf(entry.job)
		entry.job.Offset = new(answer.Status.Offset)
	}
	entry.lastErr.Store(nil)
	entry.refusalsCount = 0
	s.unsent = append(s.unsent, entry)
}

func (s *waitSession) disconnected(err *Error) {
	entries := slices.Concat(slices.Collect(maps.Values(s.open)), s.refused, s.unsent)
	s.stream = nil
	s.opening = nil
	clear(s.open)
	s.refused = nil
	s.unsent = nil

	for _, entry := range entries {
		if err.Transient {
			entry.lastErr.Store(err)
			entry.refusalsCount = 0
			s.unsent = append(s.unsent, entry)
		} else {
			entry.end(nil, err)
		}
	}
}

// tick returns true if nobody has waited for waitsIdleTime.
func (s *waitSession) tick(now time.Time) bool {
	s.unsent = slices.DeleteFunc(append(s.unsent, s.refused...), func(entry *wait) bool { return entry.isUnwanted(now) })
	s.refused = nil

	isBusy := len(s.unsent) > 0
	isSilent := false
	for _, entry := range s.open {
		isBusy = isBusy || !entry.isAbandoned.Load()
		isSilent = isSilent || now.After(entry.answerBy)
	}
	if isSilent {
		s.stream.dropSilent()
	}
	if isBusy {
		s.busyAt = now
	}
	return now.Sub(s.busyAt) >= waitsIdleTime
}
