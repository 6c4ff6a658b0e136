package mq

import (
	"context"
	"time"
	"unicode/utf8"

	mqv1 "mq/v1"
)

// expiryPrecision is the span of the deadlines that share a timer.
const expiryPrecision = 10 * time.Millisecond

// A keyedCall is a call of SendOnce, or of SendAtomic without offsets. The caller's goroutine submits each attempt to an outbox, and waits for its outcome.
//
// The call takes room in the producer's buffer. If the caller gives up during an attempt, the outbox still holds the record, and
// so frees that room when the attempt ends.
type keyedCall struct {
	producer *producer
	message  mqv1.ProduceOnceRequest
	// records and partitions hold the message's slices, which saves two allocations.
	records      [1]*mqv1.Record
	partitions   [1]int32
	recordsCount int
	wireBytes    int64
	shareBytes   int64
	// retry is nil until an attempt has failed.
	retry *retry
	// ended gets an element for each attempt that ends while the caller waits.
	ended chan struct{}

	// The producer's mutex guards the fields below during an attempt.
	timeout     time.Duration
	isSent      bool
	isAbandoned bool
	response    *mqv1.ProduceOnceResponse
	err         *Error
	// failedBroker is the broker of the attempt that has failed with err.
	failedBroker int32
}

func (p *producer) newKeyedCall(idempotencyKey string) *keyedCall {
	c := &keyedCall{producer: p, timeout: p.client.firstTimeout(), ended: make(chan struct{}, 1)}
	c.message.IdempotencyKey = idempotencyKey
	c.wireBytes = int64(itemOverheadBytes + len(idempotencyKey))
	c.shareBytes = int64(len(idempotencyKey))
	return c
}

// setRecord gives a call that is not atomic its only record.
func (c *keyedCall) setRecord(topic string, message outgoing) {
	c.records[0] = message.record
	c.partitions[0] = message.partition
	c.message.Topic = topic
	c.message.Records = c.records[:]
	c.message.Partitions = c.partitions[:]
	c.count(topic, message)
}

// addWrite adds a record to an atomic call.
func (c *keyedCall) addWrite(topic string, message outgoing) {
	writes := &c.message.AtomicWrites
	if len(*writes) == 0 || (*writes)[len(*writes)-1].Topic != topic {
		*writes = append(*writes, &mqv1.TopicRecords{Topic: topic})
	}
	run := (*writes)[len(*writes)-1]
	run.Records = append(run.Records, message.record)
	run.Partitions = append(run.Partitions, message.partition)
	c.count(topic, message)
}

func (c *keyedCall) count(topic string, message outgoing) {
	memoryBytes, wireBytes := message.sizes()
	c.recordsCount++
	c.wireBytes += wireBytes + int64(len(topic))
	c.shareBytes = c.producer.share(c.shareBytes + memoryBytes)
}

// run repeats the call as Client.call does. A first attempt that succeeds needs no context, timer or retry of its own.
func (c *keyedCall) run(ctx context.Context) *Error {
	// Text that protobuf cannot encode would fail the other items of the request too.
	if !utf8.ValidString(c.message.IdempotencyKey) {
		return invalid("the idempotency key %q is not UTF-8", c.message.IdempotencyKey)
	}
	deadline := time.Now().Add(c.producer.client.config.Timeout)
	if err := c.producer.reserve(ctx, c.shareBytes, deadline); err != nil {
		return err
	}
	defer func() {
		if !c.isAbandoned {
			c.producer.room.Release(c.shareBytes)
		}
	}()

	err := c.attempt(ctx, deadline)
	if err == nil {
		return nil
	}
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return c.retry.repeat(ctx, limited, err, func() *Error { return c.attempt(limited, time.Time{}) })
}

// attempt gives up when ctx ends, or else at the deadline unless that is zero.
func (c *keyedCall) attempt(ctx context.Context, deadline time.Time) *Error {
	p := c.producer
	var expired <-chan struct{}
	p.mu.Lock()
	if !deadline.IsZero() {
		expired = p.expiry.after(deadline)
	}
	c.isSent = false
	if c.retry != nil {
		c.timeout = c.retry.timeout
	}
	p.arrivalsCount.Add(1)
	p.submit(c, c.retry)
	p.mu.Unlock()

	select {
	case <-c.ended:
	case <-ctx.Done():
		c.abandon()
	case <-expired:
		c.abandon()
	}

	if c.retry == nil && (c.isAbandoned || c.err != nil) {
		c.retry = p.client.newRetry()
	}
	switch {
	case c.isAbandoned:
		message := "no broker has confirmed the record"
		return &Error{Reason: errDeadlineExceeded, Message: message, Transient: true, OutcomeUnknown: c.isSent}
	case c.err != nil:
		return c.retry.failedAt(c.failedBroker, c.err)
	case c.retry != nil:
		c.retry.succeeded()
	}
	return nil
}

// abandon leaves the call to its outbox, unless the attempt has ended meanwhile.
func (c *keyedCall) abandon() {
	c.producer.mu.Lock()
	defer c.producer.mu.Unlock()
	select {
	case <-c.ended:
	default:
		c.isAbandoned = true
	}
}

func (c *keyedCall) minBytes() int64 { return c.wireBytes }

func (c *keyedCall) join(request *request, _ int64) {
	request.calls = append(request.calls, c)
	request.recordsCount++
	request.sizeBytes += c.wireBytes
	request.timeout = max(request.timeout, c.timeout)
}

// beginSending returns false, and ends the attempt, if the caller has given up.
func (c *keyedCall) beginSending() bool {
	if c.isAbandoned {
		c.end(nil, nil)
		return false
	}
	c.isSent = true
	return true
}

func (c *keyedCall) putBack() {
	if !c.isAbandoned {
		c.isSent = false
	}
}

func (c *keyedCall) stored(response *mqv1.ProduceOnceResponse) { c.end(response, nil) }

func (c *keyedCall) fail(err *Error, broker int32, _ time.Time) {
	c.failedBroker = broker
	c.end(nil, err)
}

func (c *keyedCall) end(response *mqv1.ProduceOnceResponse, err *Error) {
	if c.isAbandoned {
		c.producer.room.Release(c.shareBytes)
		return
	}
	c.response = response
	c.err = err
	c.ended <- struct{}{}
}

// An expiry lets calls with almost the same deadline share a timer.
type expiry struct {
	at     time.Time
	passed chan struct{}
}

// after returns a channel that is closed soon after the deadline.
func (e *expiry) after(deadline time.Time) <-chan struct{} {
	// Callers reach the mutex in another order than they have read the clock, so a slightly earlier deadline shares the timer too.
	if lateness := e.at.Sub(deadline); lateness < 0 || lateness > 2*expiryPrecision {
		passed := make(chan struct{})
		e.at = deadline.Add(expiryPrecision)
		e.passed = passed
		time.AfterFunc(time.Until(e.at), func() { close(passed) })
	}
	return e.passed
}
