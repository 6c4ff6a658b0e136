package mq

import (
	"runtime"
	"slices"
	"time"
)

const (
	// maxUnreceivedCount limits the requests that have had no response. Whatever becomes ready meanwhile shares the next one.
	maxUnreceivedCount = 2
	// exclusiveRecordsCount is the size from which a request is followed by no second one; see request.isExclusive.
	exclusiveRecordsCount = 16
	// maxIncompleteCount limits the requests that were received and still lack outcomes.
	maxIncompleteCount = maxConnectionStreams - maxUnreceivedCount
	// maxItemsCount is below a broker's limit for the batches and calls of one request.
	maxItemsCount = 8192
	// itemOverheadBytes estimates the encoding of a batch or call, besides its records, topic and key.
	itemOverheadBytes = 40
	// maxYieldsCount limits how often a new request lets the resumed callers run first.
	maxYieldsCount = 16
)

// An item is a lane or a keyed call. From producer.submit until its outcome, it belongs to an outbox, which calls these methods
// with the producer's mutex held.
type item interface {
	// minBytes is the size of the smallest part that can be sent.
	minBytes() int64
	// join adds at least that part to a request, and otherwise no more than roomBytes.
	join(request *request, roomBytes int64)
	// putBack undoes join, after the request was refused because of its other items.
	putBack()
	// fail ends an attempt that began at a time and was meant for a broker. The item may not have joined a request yet.
	fail(err *Error, broker int32, began time.Time)
}

// An outbox gathers the batches and keyed calls for one broker into ProduceMany requests. The producer's mutex guards it.
//
// A request takes a part of the window only until its first response, which a broker sends without waiting for slow partitions.
// Retries go to other brokers than the client's preferred one. Each broker has its own outbox, so that a retry that meets a dead
// broker delays nothing else.
type outbox struct {
	producer *producer
	// broker is an index in Client.brokers.
	broker int32
	// waiting is served in order. A lane returns to its end after each batch.
	waiting []item
	// isForming is set while a goroutine is about to form a request.
	isForming       bool
	unreceivedCount int
	unreceivedBytes int64
	// hasExclusive is set while an exclusive request is unreceived.
	hasExclusive bool
	// incomplete has the received requests that lack outcomes, oldest first.
	incomplete []*request
}

func (o *outbox) add(it item) {
	o.waiting = append(o.waiting, it)
	o.sendIfPossible()
}

func (o *outbox) sendIfPossible() {
	if !o.isForming && o.canSend() {
		o.isForming = true
		go o.send()
	}
}

// canSend lets an item that exceeds the window go alone. Later items do not overtake it, or it could wait for ever.
func (o *outbox) canSend() bool {
	if len(o.waiting) == 0 || o.unreceivedCount == maxUnreceivedCount || o.hasExclusive {
		return false
	}
	return o.unreceivedCount == 0 || o.unreceivedBytes+o.waiting[0].minBytes() <= o.producer.window.sizeBytes
}

// expect prepares for callers that are about to be resumed. They often send again at once, and should share a request. Without
// this, the first of them would each start one. No time is spent waiting: the goroutine yields only while callers keep arriving.
func (o *outbox) expect(callersCount int) {
	if o.isForming || callersCount < 2 {
		return
	}

	o.isForming = true
	arrivals := &o.producer.arrivalsCount
	seen := arrivals.Load()
	expected := seen + int64(callersCount)
	go func() {
		// The callers are resumed under the mutex, so none can have arrived before it is free.
		o.producer.mu.Lock()
		o.producer.mu.Unlock()
		for range maxYieldsCount {
			runtime.Gosched()
			before := seen
			if seen = arrivals.Load(); seen == before || seen >= expected {
				break
			}
		}
		o.send()
	}()
}

func (o *outbox) send() {
	if request := o.form(); request != nil {
		request.run()
	}
}

// form returns nil if nothing can be sent.
func (o *outbox) form() *request {
	o.producer.mu.Lock()
	defer o.producer.mu.Unlock()

	o.isForming = false
	if !o.canSend() {
		return nil
	}

	window := &o.producer.window
	request := &request{outbox: o, began: time.Now(), windowBytes: window.sizeBytes}
	limitBytes := min(window.requestBytes(request.began), window.sizeBytes-o.unreceivedBytes)
	count := 0
	for _, it := range o.waiting[:min(len(o.waiting), maxItemsCount)] {
		roomBytes := limitBytes - request.sizeBytes
		if count > 0 && it.minBytes() > roomBytes {
			request.isCut = true
			break
		}
		it.join(request, roomBytes)
		count++
	}
	o.waiting = slices.Delete(o.waiting, 0, count)

	o.unreceivedCount++
	o.unreceivedBytes += request.sizeBytes
	o.hasExclusive = request.isExclusive()
	o.sendIfPossible()
	return request
}

// release frees a request's part of the window.
func (o *outbox) release(request *request) {
	o.unreceivedCount--
	o.unreceivedBytes -= request.sizeBytes
	if request.isExclusive() {
		o.hasExclusive = false
	}
}

// keep holds a request that waits for slow partitions. If such requests could use up the connection, one unavailable partition
// would block all others. So the oldest is given up instead, and the retries of its items share later requests.
func (o *outbox) keep(request *request) {
	if len(o.incomplete) == maxIncompleteCount {
		o.incomplete[0].evict()
		o.forget(o.incomplete[0])
	}
	o.incomplete = append(o.incomplete, request)
}

func (o *outbox) forget(request *request) {
	if index := slices.Index(o.incomplete, request); index >= 0 {
		o.incomplete = slices.Delete(o.incomplete, index, index+1)
	}
}

// failWaiting passes a broker's failure on to the items that would meet it next. Otherwise they would find out one window at a
// time, long after their own timeouts.
func (o *outbox) failWaiting(err *Error, began time.Time) {
	unsent := err.withOutcome(false)
	for _, it := range o.waiting {
		it.fail(unsent, o.broker, began)
	}
	o.waiting = nil
}
