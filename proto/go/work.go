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
	// Hold is how long a job may take before it is delivered again. The default is the queue's lock.ms if that is set, or else
	// 30 minutes.
	Hold time.Duration
}

// A Job is a record that is locked for one worker.
type Job struct {
	Record
	// Attempt is 1, plus the number of attempts that have failed.
	Attempt int
}

// A JobHandler returns nil to accept its job. After an error the job is retried as the queue is configured, unless the error
// is from [RetryAfter] or [Reject]. The context ends with the job's hold time.
type JobHandler func(ctx context.Context, job Job) error

// Work runs jobs from a queue, each at least once, and creates the queue if there is none. It reconnects for as long as errors
// are transient, and keeps its running jobs meanwhile.
//
// When ctx ends, Work returns the jobs that have not begun, lets the handlers finish, and returns nil once their
// acknowledgements are durable.
func (c *Client) Work(ctx context.Context, config WorkConfig, handler JobHandler) error {
	holdMs, err := milliseconds("Hold", config.Hold)
	if err != nil {
		return err
	}
	concurrency := cmp.Or(config.Concurrency, 1)
	if concurrency < 0 || (config.Prefetch != 0 && config.Prefetch < concurrency) {
		return invalid("Concurrency is %d and Prefetch %d; expected 1 <= Concurrency <= Prefetch", concurrency, config.Prefetch)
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
	return runWorker(ctx, c, start, handler).asError()
}

// RetryAfter wraps a handler's error, so that the job is delivered again after this delay.
func RetryAfter(delay time.Duration, err error) error {
	delayMs, refused := milliseconds("the delay", max(delay, 0))
	if refused != nil {
		return errors.Join(err, refused)
	}
	return &verdict{decision{action: mqv1.AckAction_ACK_ACTION_RELEASE, hasDelay: true, delayMs: delayMs}, cmp.Or(err, errRetried)}
}

// Reject wraps a handler's error, so that the job becomes a dead letter, with the error's text as its reason.
func Reject(err error) error {
	err = cmp.Or(err, errRejected)
	reason := []rune(strings.ToValidUTF8(err.Error(), "?"))
	reason = reason[:min(len(reason), maxReasonLength)]
	return &verdict{decision{action: mqv1.AckAction_ACK_ACTION_REJECT, reason: string(reason)}, err}
}

var (
	errRetried  = errors.New("the job was postponed")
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
	action   mqv1.AckAction
	hasDelay bool
	delayMs  int32
	reason   string
}

var (
	accept   = decision{action: mqv1.AckAction_ACK_ACTION_ACCEPT}
	release  = decision{action: mqv1.AckAction_ACK_ACTION_RELEASE}
	giveBack = decision{action: mqv1.AckAction_ACK_ACTION_RETURN}
)

func (d decision) message() *mqv1.Ack {
	message := &mqv1.Ack{Action: d.action, Reason: d.reason}
	if d.hasDelay {
		message.DelayMs = &d.delayMs
	}
	return message
}
