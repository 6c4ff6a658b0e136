package mq

import (
	"cmp"
	"context"
	"crypto/rand"
	"strconv"
	"sync/atomic"
	"unicode/utf8"

	mqv1 "mq/v1"
)

// maxNameBytes is the broker's limit for a job's ID and for its idempotency key.
const maxNameBytes = 255

// A JobOption changes how a job is enqueued. Every [SendOption] is one too.
type JobOption interface{ applyTo(*jobOptions) }

type jobOptions struct {
	id, idempotencyKey, group string
	hasID, replaces           bool
	send                      []SendOption
}

type jobOption func(*jobOptions)

func (o jobOption) applyTo(options *jobOptions)  { o(options) }
func (o SendOption) applyTo(options *jobOptions) { options.send = append(options.send, o) }

// WithID names a job, with 1 to 255 bytes. While a job with this ID is unfinished in a queue of the topic, no second one is
// stored. The ID chooses the partition, so in a topic with several partitions the record must not have a key.
func WithID(id string) JobOption {
	return jobOption(func(options *jobOptions) {
		options.id = id
		options.hasID = true
	})
}

// WithReplace makes a job take the place of an unfinished one with its ID. If that is running, the new job starts afterwards.
func WithReplace() JobOption {
	return jobOption(func(options *jobOptions) { options.replaces = true })
}

// WithIdempotencyKey lets the program repeat a call without running the job again, even if that has ended meanwhile. The
// client's own retries need no key.
func WithIdempotencyKey(key string) JobOption {
	return jobOption(func(options *jobOptions) { options.idempotencyKey = key })
}

// WithGroup chooses the queue whose status and result are reported, which is necessary only if the topic has several. The job
// still runs in all of them.
func WithGroup(group string) JobOption {
	return jobOption(func(options *jobOptions) { options.group = group })
}

func parseJobOptions(options []JobOption) (*jobOptions, *Error) {
	parsed := &jobOptions{}
	for _, option := range options {
		option.applyTo(parsed)
	}
	if parsed.replaces && !parsed.hasID {
		return nil, invalid("only a job with an ID can replace another; add WithID")
	}
	return parsed, nil
}

// Enqueue stores a job, and returns its handle when it is durable. Concurrent calls share requests.
//
// With [WithID], the job's outcome is kept for the queue's outcome.ttl.ms. The call is retried for up to Config.Timeout, and is
// given up when ctx ends. Without an ID, Enqueue is like [Client.Send], or like [Client.SendOnce] with [WithIdempotencyKey], and the
// outcome is kept only if a wait begins before the job ends.
func (c *Client) Enqueue(ctx context.Context, topic string, record Record, options ...JobOption) (JobHandle, error) {
	parsed, err := parseJobOptions(options)
	if err != nil {
		return JobHandle{}, err
	}
	if parsed.hasID {
		return c.enqueueNamed(ctx, topic, record, parsed)
	}

	position, failure := c.enqueueUnnamed(ctx, topic, record, parsed)
	if failure != nil {
		return JobHandle{}, failure
	}
	return c.JobAt(position).InGroup(parsed.group), nil
}

// Call enqueues a job and waits for its result; see [JobHandle.Result]. The job gets a unique ID, unless [WithID] gives it one.
// Limit the wait with ctx, whose end does not cancel the job.
func (c *Client) Call(ctx context.Context, topic string, record Record, options ...JobOption) ([]byte, error) {
	parsed, err := parseJobOptions(options)
	if err != nil {
		return nil, err
	}
	// A repeat with the program's idempotency key must have the same ID, or it would go to another partition.
	if !parsed.hasID {
		parsed.id = cmp.Or(parsed.idempotencyKey, c.names.next())
	}

	job, failure := c.enqueueNamed(ctx, topic, record, parsed)
	if failure != nil {
		return nil, failure
	}
	return job.Result(ctx)
}

func (c *Client) enqueueUnnamed(ctx context.Context, topic string, record Record, options *jobOptions) (Position, error) {
	if options.idempotencyKey == "" {
		return c.Send(ctx, topic, record, options.send...)
	}

	stored, err := c.SendOnce(ctx, options.idempotencyKey, topic, record, options.send...)
	if err != nil {
		return Position{}, err
	}
	return stored.Positions[0], nil
}

func (c *Client) enqueueNamed(ctx context.Context, topic string, record Record, options *jobOptions) (JobHandle, error) {
	record, onOutcome := c.beforeSend(ctx, topic, record)
	job, err := c.storeJob(ctx, topic, record, options)
	if onOutcome != nil {
		onOutcome(job.Position, err.asError())
	}
	return job, err.asError()
}

func (c *Client) storeJob(ctx context.Context, topic string, record Record, options *jobOptions) (JobHandle, *Error) {
	message, err := newOutgoing(topic, record, options.send)
	if err != nil {
		return JobHandle{}, err
	}
	if message.partition != anyPartition {
		return JobHandle{}, invalid("the ID of a job chooses its partition; remove WithPartition")
	}

	key := options.idempotencyKey
	if key == "" {
		key = c.names.next()
	}
	if err := cmp.Or(checkName("the job's ID", options.id), checkName("the idempotency key", key)); err != nil {
		return JobHandle{}, err
	}

	job := &mqv1.NewJob{Id: options.id, Record: message.record, Replace: options.replaces, IdempotencyKey: key}
	stored, err := c.enqueuer.store(ctx, topic, job, message)
	if err != nil {
		return JobHandle{}, err
	}
	position := Position{topic, int(stored.Partition), stored.Offset}
	return JobHandle{Position: position, ID: options.id, Existed: stored.Existed, client: c, group: options.group}, nil
}

// checkName also refuses text that protobuf cannot encode, which would fail the other jobs of a request.
func checkName(what, name string) *Error {
	if name == "" || len(name) > maxNameBytes {
		return invalid("%s has %d bytes; expected 1 to %d", what, len(name), maxNameBytes)
	}
	if !utf8.ValidString(name) {
		return invalid("%s %q is not UTF-8", what, name)
	}
	return nil
}

// uniqueNames makes IDs and idempotency keys without drawing random bytes for each.
type uniqueNames struct {
	prefix string
	count  atomic.Uint64
}

func newUniqueNames() *uniqueNames {
	const randomCharactersCount = 16 // 80 bits
	return &uniqueNames{prefix: rand.Text()[:randomCharactersCount] + "-"}
}

func (n *uniqueNames) next() string { return n.prefix + strconv.FormatUint(n.count.Add(1), 36) }
