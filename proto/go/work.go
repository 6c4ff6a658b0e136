package mq

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	mqv1 "mq/v1"
)

// maxReasonLength is the number of characters that a dead letter keeps.
const maxReasonLength = 200

// WorkConfig describes a worker on the queues of a group.
type WorkConfig struct {
	Group  string
	Topics []string
	// Concurrency is the number of handlers that run at once. The default is 1.
	Concurrency int32
	// Prefetch limits the running and waiting jobs together. Below the limit, the broker sends about a second of work in
	// advance. The default is 100, or Concurrency if that is more.
	Prefetch int32
	// Hold is how long a job may take before it is delivered again, unless [Job.Extend] is called. The default is the queue's
	// lock.ms if that is set, or else 30 minutes.
	Hold time.Duration
	// StopTimeout limits how long Work waits for running handlers after its context has ended. Their contexts then end with
	// [ErrWorkerStopping], and their jobs are returned without counting an attempt. By default, there is no limit.
	StopTimeout time.Duration
}

// A JobHandler returns nil to accept its job. After an error the job is retried as the queue is configured, unless the error
// is from [RetryAfter], [Postpone] or [Reject]. A dead letter keeps the text of the last error.
//
// The context has the values of the one given to Work. If it ends before the handler returns, [context.Cause] returns
// [ErrJobLost], [ErrJobTimedOut], [ErrJobCancelled] or [ErrWorkerStopping].
type JobHandler func(ctx context.Context, job Job) error

// Work runs jobs from a queue, each at least once, and creates the queue if there is none. It reconnects for as long as errors
// are transient, and keeps its running jobs meanwhile.
//
// When ctx ends, Work returns the jobs that have not begun, lets the handlers finish within StopTimeout, and returns nil
// once their acknowledgements are durable. If a handler calls [runtime.Goexit], as t.Fatal does, Work stops in the same way, and
// returns an error.
func (c *Client) Work(ctx context.Context, config WorkConfig, handler JobHandler) error {
	holdMs, err := milliseconds("Hold", config.Hold)
	if err != nil {
		return err
	}
	concurrency := cmp.Or(config.Concurrency, 1)
	if concurrency < 0 || (config.Prefetch != 0 && config.Prefetch < concurrency) {
		return invalid("Concurrency is %d and Prefetch %d; expected 1 <= Concurrency <= Prefetch", concurrency, config.Prefetch)
	}
	if config.StopTimeout < 0 {
		return invalid("StopTimeout is %v; expected 0 or more", config.StopTimeout)
	}

	start := &mqv1.WorkStart{
		Group:                 config.Group,
		Topics:                config.Topics,
		Concurrency:           &concurrency,
		MaxOutstandingRecords: config.Prefetch,
		HoldMs:                holdMs,
		SessionId:             rand.Text(),
		HeartbeatTimeoutMs:    int32(heartbeatTimeout.Milliseconds()),
	}
	return runWorker(ctx, c, start, config.StopTimeout, c.hookJobs(config.Group, handler))
}

// RetryAfter wraps a handler's error, so that the job is delivered again after this delay. The attempt counts as failed.
func RetryAfter(delay time.Duration, err error) error {
	delayMs, refused := milliseconds("the delay", max(delay, 0))
	if refused != nil {
		return errors.Join(err, refused)
	}

	err = cmp.Or(err, errRetried)
	return &verdict{decision{action: mqv1.AckAction_ACK_ACTION_RELEASE, hasDelay: true, delayMs: delayMs, reason: reasonOf(err)}, err}
}

// Postpone returns the result for a handler whose job should be delivered again after a delay of any length, without counting
// an attempt.
func Postpone(delay time.Duration) error { return &verdict{postponement(delay), ErrPostponed} }

// Reject wraps a handler's error, so that the job becomes a dead letter, with the error's text as its reason.
func Reject(err error) error {
	err = cmp.Or(err, errRejected)
	return &verdict{decision{action: mqv1.AckAction_ACK_ACTION_REJECT, reason: reasonOf(err)}, err}
}

// reasonOf shortens an error's text, and replaces the bytes that protobuf would refuse.
func reasonOf(err error) string {
	reason := []rune(strings.ToValidUTF8(err.Error(), "?"))
	return string(reason[:min(len(reason), maxReasonLength)])
}

// ErrPostponed matches the result of [Postpone], which a [HandlerHook] may not want to count as a failure.
var ErrPostponed = errors.New("the job was postponed")

var (
	errRetried  = errors.New("the handler has asked for a retry")
	errRejected = errors.New("the job was rejected")
)

type verdict struct {
	decision decision
	cause    error
}

func (v *verdict) Error() string { return v.cause.Error() }
func (v *verdict) Unwrap() error { return v.cause }

// A decision is an acknowledgement without its lock tokens. It is comparable, so that equal ones share a message.
type decision struct {
	action     mqv1.AckAction
	hasDelay   bool
	delayMs    int32
	postponeMs int64
	reason     string
}

var (
	accept   = decision{action: mqv1.AckAction_ACK_ACTION_ACCEPT}
	giveBack = decision{action: mqv1.AckAction_ACK_ACTION_RETURN}
)

func postponement(delay time.Duration) decision {
	delayMs := max(delay, 0).Milliseconds()
	if delay%time.Millisecond > 0 {
		delayMs++
	}
	return decision{action: mqv1.AckAction_ACK_ACTION_POSTPONE, postponeMs: delayMs}
}

// isFinal is true if the job should not be delivered again.
func (d decision) isFinal() bool {
	return d.action == mqv1.AckAction_ACK_ACTION_ACCEPT || d.action == mqv1.AckAction_ACK_ACTION_REJECT
}

func (d decision) message() *mqv1.Ack {
	message := &mqv1.Ack{Action: d.action, Reason: d.reason, PostponeMs: d.postponeMs}
	if d.hasDelay {
		message.DelayMs = &d.delayMs
	}
	return message
}
