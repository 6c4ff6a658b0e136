package mq

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// recordOverheadBytes is the memory of a buffered record besides its data.
	recordOverheadBytes = 400
	maxRequestsInFlight = 256
)

// Send stores a record, and returns when it is durable.
//
// Concurrent sends share requests, without waiting for others to join. Retries store no duplicates, and the records of a key
// or of a chosen partition keep their order. If ctx ends first, the client keeps trying to store the record.
func (c *Client) Send(ctx context.Context, topic string, record Record, options ...SendOption) (Position, error) {
	pending, err := c.producer.enqueue(ctx, topic, record, options, true)
	if err != nil {
		return Position{}, err
	}
	return pending.Wait(ctx)
}

// SendAsync is like [Client.Send], but blocks only while the buffer is full, for as long as ctx allows.
//
// A failure for which nobody calls [Pending.Wait] is logged and returned by [Client.Flush]. It also keeps the consumer or
// worker whose handler was running from committing or accepting its input.
func (c *Client) SendAsync(ctx context.Context, topic string, record Record, options ...SendOption) *Pending {
	pending, err := c.producer.enqueue(ctx, topic, record, options, false)
	if err != nil {
		c.config.Logger.Error("mq: could not send a record", "topic", topic, "error", err)
		pending = c.ledger.add()
		c.ledger.settle(pending, Position{}, err)
	}
	return pending
}

// A producer holds the records of Send until they are settled. Each waits in its topic until its partition is known, and then
// in that partition's lane.
type producer struct {
	client   *Client
	room     *semaphore.Weighted
	requests *semaphore.Weighted

	// mu guards the fields below, and the topics with their lanes and records. It is not held during requests.
	mu       sync.Mutex
	topics   map[string]*topic
	isClosed bool
}

type queued struct {
	outgoing
	sizeBytes int64
	deadline  time.Time
	// pending is nil once the record is settled.
	pending *Pending
}

func newProducer(client *Client) *producer {
	return &producer{
		client:   client,
		room:     semaphore.NewWeighted(client.config.BufferBytes),
		requests: semaphore.NewWeighted(maxRequestsInFlight),
		topics:   map[string]*topic{},
	}
}

func (p *producer) enqueue(ctx context.Context, name string, record Record, options []SendOption, isObserved bool) (*Pending, *Error) {
	message, err := newOutgoing(name, record, options)
	if err != nil {
		return nil, err
	}
	entry := &queued{outgoing: message, sizeBytes: int64(recordOverheadBytes + len(record.Key) + len(record.Value))}
	for _, header := range record.Headers {
		entry.sizeBytes += int64(len(header.Key) + len(header.Value))
	}
	if p.room.Acquire(ctx, p.share(entry)) != nil {
		return nil, contextError(ctx, nil)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		p.room.Release(p.share(entry))
		return nil, closedError()
	}

	now := time.Now()
	entry.deadline = now.Add(p.client.config.DeliveryTimeout)
	entry.pending = p.client.ledger.add()
	entry.pending.isObserved.Store(isObserved)
	if p.topics[name] == nil {
		p.topics[name] = &topic{producer: p, name: name, lanes: map[int32]*lane{}}
	}
	p.topics[name].add(entry, now)
	return entry.pending, nil
}

// share is a record's part of the buffer. A record that is larger than the buffer takes all of it.
func (p *producer) share(entry *queued) int64 {
	return min(entry.sizeBytes, p.client.config.BufferBytes)
}

func (p *producer) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isClosed = true
}

// settle ignores a record that has timed out while its batch was being retried.
func (p *producer) settle(entry *queued, position Position, err *Error) {
	if entry.pending != nil {
		p.room.Release(p.share(entry))
		p.client.ledger.settle(entry.pending, position, err)
		entry.pending = nil
	}
}

func (p *producer) fail(topic string, entries []*queued, err *Error) {
	unobservedCount := 0
	for _, entry := range entries {
		if entry.pending != nil && !entry.pending.isObserved.Load() {
			unobservedCount++
		}
		p.settle(entry, Position{}, err)
	}
	if unobservedCount > 0 {
		p.client.config.Logger.Error("mq: could not send records", "topic", topic, "count", unobservedCount, "error", err)
	}
}

// expire fails the records whose own delivery timeout has passed, and returns those that are still unsettled.
func (p *producer) expire(topic string, entries []*queued, last *Error) []*queued {
	var expired, unsettled []*queued
	now := time.Now()
	for _, entry := range entries {
		if now.After(entry.deadline) {
			expired = append(expired, entry)
		} else if entry.pending != nil {
			unsettled = append(unsettled, entry)
		}
	}
	p.fail(topic, expired, last)
	return unsettled
}
