package mq

import (
	"context"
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
	member *member
	close  func()
}

// NewConsumer joins a group, and waits for a broker until ctx ends. When it returns, the group's position is fixed, so
// [Latest] misses no record that is sent afterwards. Call [Consumer.Run] or [Consumer.Close] next.
func (c *Client) NewConsumer(ctx context.Context, config ConsumerConfig) (*Consumer, error) {
	start, refused := config.message()
	if refused != nil {
		return nil, refused
	}
	member := newMember(c, start)
	consumer := &Consumer{member: member, close: sync.OnceFunc(func() { close(member.closing) })}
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
// of the handler ends Run too, and the group gets that record again.
func (c *Consumer) Run(ctx context.Context, handler func(context.Context, Record) error) error {
	var err error
	for isOpen := true; isOpen && err == nil && ctx.Err() == nil; {
		select {
		case batch := <-c.member.batches:
			var finishedCount int
			finishedCount, err = c.handle(ctx, batch, handler)
			c.member.progress <- finishedCount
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

// handle returns how many records of the batch may be committed.
func (c *Consumer) handle(ctx context.Context, batch *batch, handler func(context.Context, Record) error) (int, error) {
	ledger := c.member.client.ledger
	before := ledger.mark()
	graceful := context.WithoutCancel(ctx)
	began := time.Now()

	var err error
	count := 0
	for count < len(batch.records) && ctx.Err() == nil && !batch.isInterrupted.Load() && time.Since(began) < commitInterval {
		if err = handler(graceful, receivedRecord(batch.partition.name, batch.records[count])); err != nil {
			break
		}
		count++
	}

	if lost := ledger.pass(before, ledger.barrier()); lost != nil {
		return 0, lost
	}
	return count, err
}

// Close waits for the handler, commits the finished records and leaves the group. A handler must not call it.
func (c *Consumer) Close() error {
	c.close()
	<-c.member.ended
	return c.member.failure.asError()
}
