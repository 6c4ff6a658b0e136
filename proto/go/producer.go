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
	return c.producer.enqueue(ctx, topic, record, options, true).await(ctx)
}

// SendAsync is like [Client.Send], but blocks only while the buffer is full, for as long as ctx allows.
//
// If ctx is that of a running handler, or is derived from it, the handler's job or commit waits for the record. A failure for
// which nobody calls [Pending.Wait] is logged, and is returned by [Client.Flush]. Without that, it fails the handler, or
// outside handlers is returned by [Client.Close]. There, each call also takes some microseconds to identify its goroutine.
func (c *Client) SendAsync(ctx context.Context, topic string, record Record, options ...SendOption) *Pending {
	return c.producer.enqueue(ctx, topic, record, options, false)
}

// A producer holds the records of Send until they are settled. Each waits in its topic until its partition is known, and then
// in that partition's lane.
type producer struct {
	client   *Client
	room     *semaphore.Weighted
	requests *semaphore.Weighted
	// unsettled counts the records of all owners, for Close.
	unsettled sync.WaitGroup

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
	// onOutcome is the result of the send hook, or nil.
	onOutcome func(Position, error)
}

func newProducer(client *Client) *producer {
	return &producer{
		client:   client,
		room:     semaphore.NewWeighted(client.config.BufferBytes),
		requests: semaphore.NewWeighted(maxRequestsInFlight),
		topics:   map[string]*topic{},
	}
}

func (p *producer) enqueue(ctx context.Context, name string, record Record, options []SendOption, isObserved bool) *Pending {
	record, onOutcome := p.client.beforeSend(ctx, name, record)
	message, err := newOutgoing(name, record, options)
	pending := p.client.newPending(ctx, name, isObserved)
	if err == nil {
		err = p.admit(ctx, name, &queued{outgoing: message, pending: pending, onOutcome: onOutcome})
	}
	if err == nil {
		return pending
	}

	if !isObserved {
		p.client.config.Logger.Error("mq: could not send a record", "topic", name, "error", err)
	}
	if onOutcome != nil {
		onOutcome(Position{}, err)
	}
	pending.ledger.settle(pending, Position{}, err)
	return pending
}

// admit waits for room in the buffer, and passes the record to its topic.
func (p *producer) admit(ctx context.Context, name string, entry *queued) *Error {
	entry.sizeBytes = int64(recordOverheadBytes + len(entry.record.Key) + len(entry.record.Value))
	for _, header := range entry.record.Headers {
		entry.sizeBytes += int64(len(header.Key) + len(header.Value))
	}
	if p.room.Acquire(ctx, p.share(entry)) != nil {
		return contextError(ctx, nil)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		p.room.Release(p.share(entry))
		return closedError()
	}

	now := time.Now()
	entry.deadline = now.Add(p.client.config.DeliveryTimeout)
	p.unsettled.Add(1)
	if p.topics[name] == nil {
		p.topics[name] = &topic{producer: p, name: name, lanes: map[int32]*lane{}}
	}
	p.topics[name].add(entry, now)
	return nil
}

// share is a record's part of the buffer. A record that is larger than the buffer takes all of it.
func (p *producer) share(entry *queued) int64 {
	return min(entry.sizeBytes, p.client.config.BufferBytes)
}

// close refuses further records, and waits for the others.
func (p *producer) close() {
	p.mu.Lock()
	p.isClosed = true
	p.mu.Unlock()
	p.unsettled.Wait()
}

// settle ignores a record that has timed out while its batch was being retried.
func (p *producer) settle(entry *queued, position Position, err *Error) {
	pending := entry.pending
	if pending == nil {
		return
	}
	entry.pending = nil
	p.room.Release(p.share(entry))

	if entry.onOutcome == nil {
		p.complete(pending, position, err)
		return
	}
	// The program's code must not run under mu, nor delay other records.
	go func() {
		defer p.complete(pending, position, err)
		entry.onOutcome(position, err.asError())
	}()
}

func (p *producer) complete(pending *Pending, position Position, err *Error) {
	pending.ledger.settle(pending, position, err)
	p.unsettled.Done()
}

func (p *producer) fail(topic string, entries []*queued, err *Error) {
	unobservedCount := 0
	for _, entry := range entries {
		if entry.pending != nil && !entry.pending.ledger.isObserved(entry.pending) {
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
