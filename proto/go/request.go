package mq

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	mqv1 "mq/v1"
)

var produceManyKind = &grpc.StreamDesc{ServerStreams: true}

// A request is one ProduceMany call. It has one goroutine, which hands each outcome to its item.
type request struct {
	outbox *outbox
	// lanes and calls are in the order of the message. An element is nil once it has its outcome.
	lanes []*lane
	calls []*keyedCall
	// pendingCount counts the items without an outcome, from when the request is sent.
	pendingCount int
	// timeout is the longest that any item asks for.
	timeout time.Duration

	recordsCount int
	sizeBytes    int64
	// windowBytes is the window when the request was formed, and isCut says that more would have been sent with a larger one.
	windowBytes int64
	isCut       bool

	began time.Time
	// sentAt is zero until there is a connection.
	sentAt     time.Time
	isReceived bool
	// The producer's mutex guards isEvicted.
	isEvicted bool
	cancel    context.CancelFunc
}

// isExclusive is true if no other request may be sent until this one is received. With two requests, many callers that wait for
// their records would settle into two groups, and double the broker's syncs. A second request helps only with a few callers,
// whose latency it shortens, and with more bytes than one request takes.
func (r *request) isExclusive() bool { return r.recordsCount >= exclusiveRecordsCount && !r.isCut }

func (r *request) run() {
	client := r.outbox.producer.client
	ctx, cancel := context.WithTimeout(client.lifetime, r.timeout)
	defer cancel()
	r.cancel = cancel

	if err := r.exchange(ctx); err != nil {
		r.failed(err)
	}
}

// exchange returns nil if each item has had its outcome.
func (r *request) exchange(ctx context.Context) *Error {
	client := r.outbox.producer.client
	broker := client.brokers[r.outbox.broker]
	ctx, refused := client.authorize(ctx)
	if refused != nil {
		return refused
	}
	stream, err := broker.calls.NewStream(ctx, produceManyKind, mqv1.ProducerService_ProduceMany_FullMethodName)
	if err != nil {
		return statusError(broker.address, err, nil, false)
	}
	if !r.beginSending() {
		return nil
	}

	// The stream is read to its end even after the last outcome, because cancelling it would cost a frame.
	for err = stream.SendMsg(r.message()); err == nil; {
		var response mqv1.ProduceManyResponse
		if err = stream.RecvMsg(&response); err == nil {
			r.received(&response)
		}
	}
	if r.pendingCount == 0 {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return missingOutcome(broker.address + ": the request has ended without an outcome")
	}
	return statusError(broker.address, err, stream.Trailer(), true)
}

// beginSending drops the calls whose callers have been told that nothing was sent. It returns false if no item is left.
func (r *request) beginSending() bool {
	r.outbox.producer.mu.Lock()
	defer r.outbox.producer.mu.Unlock()

	r.calls = slices.DeleteFunc(r.calls, func(call *keyedCall) bool { return !call.beginSending() })
	r.pendingCount = len(r.lanes) + len(r.calls)
	r.sentAt = time.Now()
	if r.pendingCount == 0 {
		r.outbox.release(r)
		r.outbox.sendIfPossible()
	}
	return r.pendingCount > 0
}

func (r *request) message() *mqv1.ProduceManyRequest {
	message := &mqv1.ProduceManyRequest{
		Batches: make([]*mqv1.ProduceRequest, len(r.lanes)),
		Calls:   make([]*mqv1.ProduceOnceRequest, len(r.calls)),
	}
	for index, lane := range r.lanes {
		message.Batches[index] = lane.message(r.timeout)
	}
	for index, call := range r.calls {
		message.Calls[index] = &call.message
	}
	return message
}

func (r *request) received(response *mqv1.ProduceManyResponse) {
	outbox := r.outbox
	outbox.producer.mu.Lock()
	defer outbox.producer.mu.Unlock()

	isFirst := !r.isReceived
	if isFirst {
		r.isReceived = true
		r.adaptWindow(false)
		outbox.release(r)
	}

	outbox.expect(r.callersCount(response))
	for _, outcome := range response.Batches {
		if lane := takeItem(r.lanes, outcome.Index); lane != nil {
			r.pendingCount--
			r.endBatch(lane, outcome)
		}
	}
	for _, outcome := range response.Calls {
		if call := takeItem(r.calls, outcome.Index); call != nil {
			r.pendingCount--
			r.endCall(call, outcome)
		}
	}

	if r.pendingCount == 0 {
		outbox.forget(r)
	} else if isFirst {
		outbox.keep(r)
	}
	outbox.sendIfPossible()
}

// callersCount counts the records and calls that a response completes.
func (r *request) callersCount(response *mqv1.ProduceManyResponse) int {
	count := len(response.Calls)
	for _, outcome := range response.Batches {
		for _, partition := range outcome.Response.GetPartitions() {
			count += int(partition.RecordCount)
		}
	}
	return count
}

// takeItem returns nil for an index that is not in the request, or that has had its outcome.
func takeItem[T any](items []*T, index int32) *T {
	if index < 0 || int(index) >= len(items) {
		return nil
	}
	taken := items[index]
	items[index] = nil
	return taken
}

func (r *request) endBatch(lane *lane, outcome *mqv1.BatchOutcome) {
	partitions := outcome.Response.GetPartitions()
	switch {
	case outcome.Error != nil:
		lane.fail(itemError(outcome.Error), r.outbox.broker, r.began)
	case len(partitions) == 0:
		lane.fail(missingOutcome("the outcome of a batch has no offset"), r.outbox.broker, r.began)
	default:
		lane.stored(partitions[0].BaseOffset)
	}
}

func (r *request) endCall(call *keyedCall, outcome *mqv1.CallOutcome) {
	switch {
	case outcome.Error != nil:
		call.fail(itemError(outcome.Error), r.outbox.broker, r.began)
	case min(len(outcome.Response.GetPartitions()), len(outcome.Response.GetOffsets())) < call.recordsCount:
		call.fail(missingOutcome("the outcome of a call has no offset"), r.outbox.broker, r.began)
	default:
		call.stored(outcome.Response)
	}
}

func missingOutcome(message string) *Error { return refusal(ErrOutcomeUnknown, message, false, 0) }

// adaptWindow is called when a request that was sent has been received, or has failed before that.
func (r *request) adaptWindow(hasTimedOut bool) {
	window := &r.outbox.producer.window
	elapsed := time.Since(r.sentAt)
	// A small request that was cut before a large record says little about the link.
	isFull := r.isCut && 2*r.sizeBytes >= r.windowBytes/maxUnreceivedCount
	switch {
	case hasTimedOut || elapsed > slowReceipt:
		window.shrink(r.windowBytes)
	case r.isReceived && isFull && elapsed <= fastReceipt:
		window.grow(r.windowBytes)
	}
}

func (r *request) evict() {
	r.isEvicted = true
	r.cancel()
}

// failed ends the items that have no outcome.
func (r *request) failed(err *Error) {
	outbox := r.outbox
	client := outbox.producer.client
	outbox.producer.mu.Lock()
	defer outbox.producer.mu.Unlock()

	if r.isEvicted {
		err = missingOutcome("a partition has not responded, and too many requests were waiting")
	}
	err = client.noteFailure(outbox.broker, err)
	items := r.pendingItems()
	if r.isReceived {
		outbox.forget(r)
		r.failItems(items, err.withOutcome(true))
		return
	}

	outbox.release(r)
	if !r.sentAt.IsZero() {
		r.adaptWindow(err.Reason == errDeadlineExceeded)
	}
	switch {
	case err.mayBeTooMuch() && len(items) > 1:
		outbox.producer.window.noteRefusal(r.sizeBytes, time.Now())
		for _, it := range items {
			it.putBack()
		}
		outbox.waiting = append(items, outbox.waiting...)
	case err.Transient || err.Reason == ErrClosed:
		r.failItems(items, err)
		outbox.failWaiting(err, r.began)
	default:
		r.failItems(items, err)
	}
	outbox.sendIfPossible()
}

func (r *request) failItems(items []item, err *Error) {
	for _, it := range items {
		it.fail(err, r.outbox.broker, r.began)
	}
}

func (r *request) pendingItems() []item {
	var items []item
	for _, lane := range r.lanes {
		if lane != nil {
			items = append(items, lane)
		}
	}
	for _, call := range r.calls {
		if call != nil {
			items = append(items, call)
		}
	}
	return items
}
