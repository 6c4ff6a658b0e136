package mq

import (
	"context"
	"slices"
)

// A SendHook is called before each record of Send, SendAsync, SendOnce, SendAtomic, Enqueue, Call and Process, with the sender's
// goroutine and context. It gets a copy of the record whose headers it may change; see [Record.SetHeader].
//
// If the hook returns a function, that is called once with the outcome, before the sender learns it, and possibly in another
// goroutine. A failure does not count as handled by that.
type SendHook func(ctx context.Context, topic string, record *Record) func(Position, error)

// A HandlerHook is called instead of each handler of Work and Consumer.Run. It calls handle with ctx or a context derived from
// it, and its result counts as the handler's.
type HandlerHook func(ctx context.Context, group string, record Record, handle func(context.Context) error) error

// beforeSend returns the record to send, and the function for its outcome, which may be nil.
func (c *Client) beforeSend(ctx context.Context, topic string, record Record) (Record, func(Position, error)) {
	if c.config.SendHook == nil {
		return record, nil
	}

	changed := record
	changed.Headers = slices.Clone(record.Headers)
	onOutcome := c.config.SendHook(ctx, topic, &changed)
	return changed, onOutcome
}

// beforeWrites is beforeSend for the records of one call. The function that it returns is never nil.
func (c *Client) beforeWrites(ctx context.Context, writes []Write) ([]Write, func(Stored, *Error)) {
	if c.config.SendHook == nil {
		return writes, func(Stored, *Error) {}
	}

	changed := slices.Clone(writes)
	callbacks := make([]func(Position, error), len(writes))
	for index, write := range writes {
		changed[index].Record, callbacks[index] = c.beforeSend(ctx, write.Topic, write.Record)
	}
	return changed, func(stored Stored, err *Error) {
		for index, onOutcome := range callbacks {
			switch {
			case onOutcome == nil:
			case err != nil:
				onOutcome(Position{}, err)
			default:
				onOutcome(stored.Positions[index], nil)
			}
		}
	}
}

// hookJobs returns a handler that runs inside the handler hook, if there is one.
func (c *Client) hookJobs(group string, handler JobHandler) JobHandler {
	hook := c.config.HandlerHook
	if hook == nil {
		return handler
	}
	return func(ctx context.Context, job Job) error {
		return hook(ctx, group, job.Record, func(ctx context.Context) error { return handler(ctx, job) })
	}
}

// hookRecords is hookJobs for a consumer.
func (c *Client) hookRecords(group string, handler recordHandler) recordHandler {
	hook := c.config.HandlerHook
	if hook == nil {
		return handler
	}
	return func(ctx context.Context, record Record) error {
		return hook(ctx, group, record, func(ctx context.Context) error { return handler(ctx, record) })
	}
}
