package mq

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	mqv1 "mq/v1"
)

const (
	jobIDHeader = "mq-job-id"
	// maxResultBytes is one more than a broker keeps, so that it can tell that a result was too large.
	maxResultBytes = 64<<10 + 1
)

// The results of [context.Cause] when a job's context ends while its handler runs.
var (
	// ErrJobLost means that the lock has ended, so another worker may have the job.
	ErrJobLost = fmt.Errorf("mq: the job's lock is lost: %w", context.Canceled)
	// ErrJobTimedOut means that the hold time has passed, which counts as a failed attempt.
	ErrJobTimedOut = fmt.Errorf("mq: the job has timed out: %w", context.DeadlineExceeded)
	// ErrJobCancelled means that the job was cancelled in its queue, and will not be delivered again.
	ErrJobCancelled = fmt.Errorf("mq: the job was cancelled: %w", context.Canceled)
	// ErrWorkerStopping means that WorkConfig.StopTimeout has passed, and the job is returned to its queue.
	ErrWorkerStopping = fmt.Errorf("mq: the worker is stopping: %w", context.Canceled)
)

// A Job is a record that is locked for one worker.
type Job struct {
	Record
	// Attempt is 1, plus the number of attempts that have failed.
	Attempt int
	// FencingToken is greater in each later delivery of the record. A database that refuses smaller tokens is safe from a
	// handler that has lost its lock.
	FencingToken FencingToken

	lock *lock
}

// A FencingToken orders the deliveries of a record, first by Epoch and then by Number.
type FencingToken struct{ Epoch, Number int64 }

// Compare returns -1 if t is from an earlier delivery than other, 0 if from the same, and +1 if from a later one.
func (t FencingToken) Compare(other FencingToken) int {
	return cmp.Or(cmp.Compare(t.Epoch, other.Epoch), cmp.Compare(t.Number, other.Number))
}

// ID returns the ID with which the job was enqueued, or "" if it has none.
func (j Job) ID() string { return string(j.Header(jobIDHeader)) }

// SetResult copies the value that [Client.Call] and [JobHandle.Result] return if the handler then accepts the job. Nil stands for
// none. Only a job with an ID keeps a result. Beyond 64 KiB, the job still succeeds, but its callers get a [*JobFailedError].
func (j Job) SetResult(result []byte) {
	if j.lock == nil || j.Header(jobIDHeader) == nil {
		return
	}

	j.lock.mu.Lock()
	defer j.lock.mu.Unlock()
	j.lock.result = bytes.Clone(result[:min(len(result), maxResultBytes)])
}

// Deadline returns when the job times out, unless it is extended. The job's context has no deadline, because that could not
// move.
func (j Job) Deadline() time.Time {
	if j.lock == nil {
		return time.Time{}
	}
	return j.lock.deadline()
}

// Extend makes the job's hold time end after this duration from now, and returns when the broker has confirmed that. It fails
// with [ErrLockLost] if the job is no longer locked for this handler.
func (j Job) Extend(ctx context.Context, duration time.Duration) error {
	durationMs, refused := milliseconds("the duration", duration)
	switch {
	case refused != nil:
		return refused
	case durationMs == 0:
		return invalid("the duration is 0; expected a positive one")
	case j.lock == nil:
		return invalid("the job is not from a worker")
	}

	request := &renewal{lock: j.lock, duration: duration, result: make(chan *Error, 1)}
	decision := decision{action: mqv1.AckAction_ACK_ACTION_RENEW, hasDelay: true, delayMs: durationMs}
	renewals := j.lock.worker.renewals
	for j.lock.Err() == nil {
		select {
		case renewals <- ack{token: j.lock.token, decision: decision, renewal: request}:
			renewals = nil
		case err := <-request.result:
			if j.lock.Err() == nil {
				return err.asError()
			}
		case <-j.lock.Done():
		case <-ctx.Done():
			if j.lock.Err() == nil {
				return contextError(ctx, nil).withOutcome(renewals == nil)
			}
		}
	}
	return &Error{Reason: ErrLockLost, Message: "the job is no longer locked for this handler", cause: j.lock.endCause()}
}

// A renewal is a call of Extend that waits for the broker.
type renewal struct {
	lock     *lock
	duration time.Duration
	result   chan *Error
}

// A lock is the context of one delivery, which ends when the handler is signalled or has returned. Most handlers never wait
// for it, so the cancellable context behind it is made on first use.
type lock struct {
	worker *worker
	token  []byte

	mu          sync.Mutex
	expiresAt   time.Time
	cause       error
	cancellable context.Context
	cancel      context.CancelCauseFunc
	result      []byte
	// progress is the latest text. isReporting is set while a goroutine sends it.
	progress    *string
	isReporting bool
}

func (l *lock) Deadline() (time.Time, bool) { return time.Time{}, false }
func (l *lock) Done() <-chan struct{}       { return l.context().Done() }
func (l *lock) Value(key any) any           { return l.context().Value(key) }

func (l *lock) Err() error {
	switch cause := l.endCause(); {
	case cause == nil:
		return nil
	case errors.Is(cause, context.DeadlineExceeded):
		return context.DeadlineExceeded
	default:
		return context.Canceled
	}
}

func (l *lock) context() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.cancellable == nil {
		l.cancellable, l.cancel = context.WithCancelCause(l.worker.values)
		if l.cause != nil {
			l.cancel(l.cause)
		}
	}
	return l.cancellable
}

// end keeps the first cause.
func (l *lock) end(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.cause == nil {
		l.cause = cause
		if l.cancel != nil {
			l.cancel(cause)
		}
	}
}

func (l *lock) endCause() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cause
}

func (l *lock) currentResult() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.result
}

func (l *lock) deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expiresAt
}

func (l *lock) setDeadline(expiresAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expiresAt = expiresAt
}
