package mq

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

var errHandlerExited = errors.New("mq: a handler has called runtime.Goexit")

// handlers runs a worker's jobs. A goroutine takes one waiting job after another, so the jobs of a delivery finish without
// waking the session in between, and share an acknowledgement.
type handlers struct {
	handler     JobHandler
	concurrency int
	// No job begins once stopping has ended.
	stopping context.Context
	stop     context.CancelCauseFunc
	// hasOutcomes is signalled when outcomes becomes non-empty.
	hasOutcomes chan struct{}

	mu              sync.Mutex
	waiting         []*lockedJob
	outcomes        []outcome
	goroutinesCount int
}

type outcome struct {
	job *lockedJob
	err error
}

func (h *handlers) add(jobs []*lockedJob) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.waiting = append(h.waiting, jobs...)
	for range min(len(jobs), h.concurrency-h.goroutinesCount) {
		h.goroutinesCount++
		go func() {
			for job := h.take(); job != nil; job = h.take() {
				h.run(job)
			}
		}()
	}
}

// take returns nil when the calling goroutine should end.
func (h *handlers) take() *lockedJob {
	h.mu.Lock()
	defer h.mu.Unlock()

	// An overdue job is left to the next tick, which returns it. After a stall of the process, its lock may have ended.
	if len(h.waiting) == 0 || h.stopping.Err() != nil || time.Until(h.waiting[0].beginBy) < 0 {
		h.goroutinesCount--
		return nil
	}
	job := h.waiting[0]
	h.waiting[0] = nil
	h.waiting = h.waiting[1:]
	return job
}

func (h *handlers) run(job *lockedJob) {
	hasReturned := false
	defer func() {
		if hasReturned {
			return
		}
		if value := recover(); value != nil {
			panic(value)
		}
		// The goroutine is ending by runtime.Goexit, and the worker would wait for its job for ever.
		h.stop(errHandlerExited)
		h.finish(job, errHandlerExited)
	}()

	err := h.handler(&job.context, job.Job)
	hasReturned = true
	h.finish(job, err)
}

func (h *handlers) finish(job *lockedJob, err error) {
	hasSends := job.context.ledger.end()
	job.lock.end(context.Canceled)
	if !hasSends {
		h.report(outcome{job, err})
		return
	}

	// The next job need not wait for this one's sends.
	go func() { h.report(outcome{job, withLostSend(err, job.context.ledger.outcome())}) }()
}

// withLostSend adds the failure of a handler's send to its result. The failure replaces a verdict, since after Reject nothing
// would send the record again.
func withLostSend(err error, lostSend *Error) error {
	if lostSend == nil {
		return err
	}
	if _, isVerdict := errors.AsType[*verdict](err); isVerdict || err == nil {
		return lostSend
	}
	return errors.Join(err, lostSend)
}

func (h *handlers) report(outcome outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.outcomes = append(h.outcomes, outcome)
	select {
	case h.hasOutcomes <- struct{}{}:
	default:
	}
}

func (h *handlers) takeOutcomes() []outcome {
	h.mu.Lock()
	defer h.mu.Unlock()
	outcomes := h.outcomes
	h.outcomes = nil
	return outcomes
}

// takeWaiting removes the jobs that no handler has seen.
func (h *handlers) takeWaiting() []*lockedJob {
	h.mu.Lock()
	defer h.mu.Unlock()
	waiting := h.waiting
	h.waiting = nil
	return waiting
}

// takeLost removes the lost jobs that no handler has seen. Only the worker's goroutine may call it.
func (h *handlers) takeLost() []*lockedJob {
	h.mu.Lock()
	defer h.mu.Unlock()

	var lost []*lockedJob
	h.waiting = slices.DeleteFunc(h.waiting, func(job *lockedJob) bool {
		if job.loss != nil {
			lost = append(lost, job)
		}
		return job.loss != nil
	})
	return lost
}

func (h *handlers) isOverdue(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.waiting) > 0 && now.After(h.waiting[0].beginBy)
}
