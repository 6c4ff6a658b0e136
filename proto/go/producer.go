package mq

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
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
// in that partition's lane. Outboxes send the batches of the lanes, together with the calls of SendOnce.
type producer struct {
	client *Client
	room   *semaphore.Weighted
	// unsettled counts the records of all owners, for Close.
	unsettled sync.WaitGroup
	// arrivalsCount counts the records and the attempts of keyed calls so far.
	arrivalsCount atomic.Int64

	// mu guards the fields below, with the lanes and records that they hold. It is not held during requests.
	mu     sync.Mutex
	topics map[string]*topic
	// outboxes has an element for each broker. They share the window, which describes the client's link.
	outboxes []*outbox
	window   window
	expiry   expiry
	isClosed bool
}

type queued struct {
	outgoing
	// sizeBytes is the record's memory, and wireBytes its part of a request.
	sizeBytes, wireBytes int64
	deadline             time.Time
	// pending is nil once the record is settled.
	pending *Pending
	// onOutcome is the result of the send hook, or nil.
	onOutcome func(Position, error)
}

func newProducer(client *Client) *producer {
	p := &producer{
		client: client,
		room:   semaphore.NewWeighted(client.config.BufferBytes),
		topics: map[string]*topic{},
		window: window{sizeBytes: firstWindowBytes},
	}
	for broker := range client.config.Brokers {
		p.outboxes = append(p.outboxes, &outbox{producer: p, broker: int32(broker)})
	}
	return p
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
	entry.sizeBytes, entry.wireBytes = entry.sizes()
	if p.room.Acquire(ctx, p.share(entry.sizeBytes)) != nil {
		return contextError(ctx, nil)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		p.room.Release(p.share(entry.sizeBytes))
		return closedError()
	}

	now := time.Now()
	entry.deadline = now.Add(p.client.config.DeliveryTimeout)
	p.unsettled.Add(1)
	p.arrivalsCount.Add(1)
	if p.topics[name] == nil {
		p.topics[name] = &topic{producer: p, name: name, lanes: map[int32]*lane{}}
	}
	p.topics[name].add(entry, now)
	return nil
}

// reserve waits for room in the buffer, for a call that ends at a deadline.
func (p *producer) reserve(ctx context.Context, shareBytes int64, deadline time.Time) *Error {
	if ctx.Err() == nil && p.room.TryAcquire(shareBytes) {
		return nil
	}

	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if p.room.Acquire(limited, shareBytes) == nil {
		return nil
	}
	if ctx.Err() != nil {
		return contextError(ctx, nil)
	}
	message := "the buffer of unconfirmed records has stayed full; send less, or raise BufferBytes"
	return &Error{Reason: errDeadlineExceeded, Message: message, Transient: true}
}

// share is a record's part of the buffer. A record that is larger than the buffer takes all of it.
func (p *producer) share(sizeBytes int64) int64 {
	return min(sizeBytes, p.client.config.BufferBytes)
}

// submit passes an item to the outbox of the broker that its retry has chosen. The retry may be nil. The caller holds mu.
func (p *producer) submit(it item, retry *retry) {
	if retry != nil && retry.hasFailed {
		p.outboxes[retry.broker].add(it)
	} else {
		p.outboxes[p.client.preferred.Load()].add(it)
	}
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
	p.room.Release(p.share(entry.sizeBytes))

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
