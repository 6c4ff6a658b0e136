package mq

import (
	"context"
	"errors"
	"sync"
	"time"
)

// handlers runs a worker's jobs. A goroutine takes one waiting job after another, so the jobs of a delivery finish without
// waking the session in between, and share an acknowledgement.
type handlers struct {
	client      *Client
	handler     JobHandler
	concurrency int
	// No job begins once stopping has ended, and parent is the context of those that run.
	stopping, parent context.Context
	// hasOutcomes is signalled when outcomes becomes non-empty.
	hasOutcomes chan struct{}

	mu              sync.Mutex
	waiting         []*lockedJob
	outcomes        []outcome
	goroutinesCount int
}

type lockedJob struct {
	Job
	token []byte
	// A job is returned unless it has begun by beginBy, because its lock might otherwise expire and cost an attempt.
	beginBy, expiresAt time.Time
}

type outcome struct {
	job      *lockedJob
	decision decision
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

	if len(h.waiting) == 0 || h.stopping.Err() != nil {
		h.goroutinesCount--
		return nil
	}
	job := h.waiting[0]
	h.waiting[0] = nil
	h.waiting = h.waiting[1:]
	return job
}

func (h *handlers) run(job *lockedJob) {
	ledger := h.client.ledger
	before := ledger.mark()
	ctx, cancel := context.WithDeadline(h.parent, job.expiresAt)
	err := h.handler(ctx, job.Job)
	cancel()

	barrier := ledger.barrier()
	if barrier.settled == nil {
		h.finish(job, err, ledger.pass(before, barrier))
		return
	}
	// The next job need not wait for this one's sends.
	go func() { h.finish(job, err, ledger.pass(before, barrier)) }()
}

func (h *handlers) finish(job *lockedJob, err error, lostSend *Error) {
	if lostSend != nil {
		err = lostSend
	}
	decision := accept
	if chosen, ok := errors.AsType[*verdict](err); ok {
		decision = chosen.decision
	} else if err != nil {
		decision = release
		h.client.config.Logger.Warn("mq: a job has failed", "topic", job.Topic, "partition", job.Partition, "offset", job.Offset,
			"attempt", job.Attempt, "error", err)
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.outcomes = append(h.outcomes, outcome{job, decision})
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

func (h *handlers) isOverdue(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.waiting) > 0 && now.After(h.waiting[0].beginBy)
}
