package mq

import (
	"context"
	"fmt"
	"sync"
	"time"

	mqv1 "mq/v1"
)

// commitInterval is how often a slow handler's progress is committed.
const commitInterval = time.Second

// ConsumerConfig describes a member of a consumer group.
type ConsumerConfig struct {
	Group  string
	Topics []string
	// Start applies to the partitions for which the group has no offset.
	Start Start
	// RebalanceTimeout is how long another member waits for the handler, before this member is removed from the group. The
	// default is the broker's groups.rebalance_timeout.
	RebalanceTimeout time.Duration
	// MaxRecords limits the size of a batch. By default, the broker adapts it to the handler's speed.
	MaxRecords int32
	// OnError can retry, skip or dead-letter a record whose handler has failed. By default, the consumer ends. Process does not
	// take it.
	OnError ErrorHandler
}

func (c ConsumerConfig) message() (*mqv1.ReceiveStart, *Error) {
	timeoutMs, err := milliseconds("RebalanceTimeout", c.RebalanceTimeout)
	return &mqv1.ReceiveStart{
		Group:              c.Group,
		Topics:             c.Topics,
		Start:              c.Start.message(),
		RebalanceTimeoutMs: timeoutMs,
		MaxRecords:         c.MaxRecords,
	}, err
}

// A Consumer is a member of a consumer group. It gets the records of its partitions in order, each at least once.
type Consumer struct {
	member  *member
	onError ErrorHandler
	close   func()
}

type recordHandler = func(context.Context, Record) error

// A failedRecord is the latest record of a partition whose handler has failed.
type failedRecord struct {
	offset        int64
	failuresCount int
	retryAt       time.Time
}

// A handlerCall is the handling of one record of a batch.
type handlerCall struct {
	context handlerContext
	index   int
	err     error
}

// NewConsumer joins a group, and waits for a broker until ctx ends. When it returns, the group's position is fixed, so
// [Latest] misses no record that is sent afterwards. Call [Consumer.Run] or [Consumer.Close] next.
func (c *Client) NewConsumer(ctx context.Context, config ConsumerConfig) (*Consumer, error) {
	start, refused := config.message()
	if refused != nil {
		return nil, refused
	}
	member := newMember(c, start)
	consumer := &Consumer{member: member, onError: config.OnError, close: sync.OnceFunc(func() { close(member.closing) })}
	go member.run()

	var err error
	select {
	case <-member.joined:
		if config.Start != Earliest() {
			err = c.awaitOffsets(ctx, config)
		}
	case <-member.ended:
		err = member.failure
	case <-ctx.Done():
		err = contextError(ctx, nil)
	}
	if err != nil {
		consumer.close()
		return nil, err
	}
	return consumer, nil
}

// awaitOffsets waits until the group has an offset for each partition. A broker commits one when it first assigns the
// partition, to whichever member.
func (c *Client) awaitOffsets(ctx context.Context, config ConsumerConfig) error {
	deadline := time.Now().Add(c.config.Timeout)
	for _, topic := range config.Topics {
		count, err := c.PartitionCount(ctx, topic)
		if err != nil {
			return err
		}
		request := &mqv1.FetchOffsetsRequest{Group: config.Group}
		for partition := range int32(count) {
			request.Partitions = append(request.Partitions, &mqv1.TopicPartition{Topic: topic, Partition: partition})
		}

		for pause := minPause; ; pause = min(2*pause, maxPause) {
			var response mqv1.FetchOffsetsResponse
			if err := c.call(ctx, mqv1.GroupService_FetchOffsets_FullMethodName, request, &response); err != nil {
				return err
			}
			if len(response.Offsets) == count {
				break
			}
			if time.Now().After(deadline) {
				problem := "the group has no position in some partitions of " + topic + "; check that they have leaders"
				return &Error{Reason: errDeadlineExceeded, Message: problem, Transient: true}
			}
			sleep(ctx, pause)
		}
	}
	return nil
}

// Run calls handler for one record at a time, and commits the records for which it returns nil. It reconnects for as long as
// errors are transient, and closes the consumer before it returns.
//
// When ctx ends, Run lets the handler finish, commits, and returns nil. The handler's own context is not cancelled. An error
// of the handler ends Run with a [RecordError], unless ConsumerConfig.OnError decides otherwise.
func (c *Consumer) Run(ctx context.Context, handler func(context.Context, Record) error) error {
	defer c.close() // also if the handler panics
	handler = c.member.client.hookRecords(c.member.start.Group, handler)
	var err error
	for isOpen := true; isOpen && err == nil && ctx.Err() == nil; {
		select {
		case batch := <-c.member.batches:
			err = c.handle(ctx, batch, handler)
		case <-c.member.ended:
			isOpen = false
		case <-ctx.Done():
		}
	}

	if closeErr := c.Close(); err == nil {
		return closeErr
	}
	return err
}

// handle runs the first records of a batch, and tells the member how many may be committed.
func (c *Consumer) handle(ctx context.Context, batch *batch, handler recordHandler) error {
	// After a panic or runtime.Goexit, the member must get its batch back too, or Close would wait for ever.
	finishedCount := 0
	defer func() { c.member.progress <- finishedCount }()

	if delay := time.Until(batch.partition.failed.retryAt); delay > 0 {
		select {
		case <-time.After(delay):
		case <-batch.uninterrupted.Done():
		case <-ctx.Done():
		}
	}

	calledCount, doubtful := callHandler(ctx, batch, handler)
	for _, call := range doubtful {
		err := withLostSend(call.err, call.context.ledger.outcome())
		if err == nil {
			continue
		}
		if isFinished, err := c.recover(context.WithoutCancel(ctx), batch, call.index, err); !isFinished {
			finishedCount = call.index
			return err
		}
	}
	finishedCount = calledCount
	return nil
}

// callHandler handles records until one fails, without waiting for their sends. It returns their number, and the calls that have
// failed or still can.
func callHandler(ctx context.Context, batch *batch, handler recordHandler) (count int, doubtful []*handlerCall) {
	graceful := context.WithoutCancel(ctx)
	began := time.Now()
	for count < len(batch.records) && ctx.Err() == nil && batch.uninterrupted.Err() == nil && time.Since(began) < commitInterval {
		call := &handlerCall{context: handlerContext{Context: graceful}, index: count}
		call.err = handler(&call.context, receivedRecord(batch.partition.name, batch.records[count]))
		count++

		if hasSends := call.context.ledger.end(); hasSends || call.err != nil {
			doubtful = append(doubtful, call)
		}
		if call.err != nil {
			break
		}
	}
	return count, doubtful
}

// recover carries out the decision about a failed record, and returns whether that may be committed.
func (c *Consumer) recover(ctx context.Context, batch *batch, index int, cause error) (bool, error) {
	record := receivedRecord(batch.partition.name, batch.records[index])
	failed := &batch.partition.failed
	if failed.offset != record.Offset {
		*failed = failedRecord{offset: record.Offset}
	}
	failed.failuresCount++

	recovery := StopConsumer()
	if c.onError != nil {
		recovery = c.onError(ctx, record, cause, failed.failuresCount)
	}
	switch recovery.action {
	case retryRecord:
		failed.retryAt = time.Now().Add(recovery.delay)
		return false, nil
	case skipRecord:
		return true, nil
	case deadLetterRecord:
		err := c.member.client.sendDeadLetter(ctx, recovery.topic, c.member.start.Group, record, cause)
		if err == nil {
			return true, nil
		}
		cause = fmt.Errorf("%w; its dead letter was not stored: %w", cause, err)
	}
	return false, &RecordError{record.Position, cause}
}

// Close waits for the handler, commits the finished records and leaves the group. A handler must not call it.
func (c *Consumer) Close() error {
	c.close()
	<-c.member.ended
	return c.member.failure.asError()
}
