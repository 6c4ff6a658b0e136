package mq

import (
	"cmp"
	"context"
	"crypto/rand"

	mqv1 "mq/v1"
)

// A Write is a record with its destination.
type Write struct {
	Topic   string
	Record  Record
	Options []SendOption
}

// Stored says where the records of a call are.
type Stored struct {
	// Positions has an element for each record, in the order of the call.
	Positions []Position
	// IsRepeat is set if an earlier attempt with the same idempotency key had reached the cluster.
	IsRepeat bool
}

// Atomic describes a call that takes effect completely or not at all.
type Atomic struct {
	// IdempotencyKey lets the program repeat the call, as with [Client.SendOnce]. The default is a random key.
	IdempotencyKey string
	Writes         []Write
	// Group commits NextOffsets, each of which names the next record to read. The group must have no members.
	Group       string
	NextOffsets []Position
}

// SendOnce stores a record once for its idempotency key, even if another process repeats the call within five minutes
// (groups.idempotency_window). Each call is a request of its own, so [Client.Send] is several times faster.
func (c *Client) SendOnce(ctx context.Context, idempotencyKey, topic string, record Record, options ...SendOption) (Stored, error) {
	writes, onOutcome := c.beforeWrites(ctx, []Write{{topic, record, options}})
	stored, err := c.produceOnce(ctx, idempotencyKey, writes[0])
	onOutcome(stored, err)
	return stored, err.asError()
}

func (c *Client) produceOnce(ctx context.Context, idempotencyKey string, write Write) (Stored, *Error) {
	message, err := newOutgoing(write.Topic, write.Record, write.Options)
	if err != nil {
		return Stored{}, err
	}

	request := &mqv1.ProduceOnceRequest{
		IdempotencyKey: idempotencyKey,
		Topic:          write.Topic,
		Records:        []*mqv1.Record{message.record},
		Partitions:     []int32{message.partition},
	}
	var response mqv1.ProduceOnceResponse
	if err := c.call(ctx, mqv1.ProducerService_ProduceOnce_FullMethodName, request, &response); err != nil {
		return Stored{}, err
	}
	return Stored{[]Position{{write.Topic, int(response.Partitions[0]), response.Offsets[0]}}, response.IsRepeat}, nil
}

// SendAtomic stores records in several topics and commits a group's offsets, all or nothing.
func (c *Client) SendAtomic(ctx context.Context, call Atomic) (Stored, error) {
	var commit *mqv1.GroupOffsets
	if call.Group != "" || len(call.NextOffsets) > 0 {
		commit = &mqv1.GroupOffsets{Group: call.Group}
	}
	for _, next := range call.NextOffsets {
		partition := &mqv1.TopicPartition{Topic: next.Topic, Partition: int32(next.Partition)}
		commit.Offsets = append(commit.Offsets, &mqv1.NextOffset{TopicPartition: partition, NextOffset: next.Offset})
	}

	stored, err := c.sendAtomic(ctx, call.IdempotencyKey, call.Writes, commit)
	return stored, err.asError()
}

func (c *Client) sendAtomic(ctx context.Context, key string, writes []Write, commit *mqv1.GroupOffsets) (Stored, *Error) {
	writes, onOutcome := c.beforeWrites(ctx, writes)
	stored, err := c.produceAtomic(ctx, key, writes, commit)
	onOutcome(stored, err)
	return stored, err
}

func (c *Client) produceAtomic(ctx context.Context, key string, writes []Write, commit *mqv1.GroupOffsets) (Stored, *Error) {
	request := &mqv1.ProduceAtomicRequest{IdempotencyKey: cmp.Or(key, rand.Text()), Commit: commit}
	var run *mqv1.TopicRecords
	for _, write := range writes {
		message, err := newOutgoing(write.Topic, write.Record, write.Options)
		if err != nil {
			return Stored{}, err
		}
		if run == nil || run.Topic != write.Topic {
			run = &mqv1.TopicRecords{Topic: write.Topic}
			request.Writes = append(request.Writes, run)
		}
		run.Records = append(run.Records, message.record)
		run.Partitions = append(run.Partitions, message.partition)
	}

	var response mqv1.ProduceAtomicResponse
	if err := c.call(ctx, mqv1.ProducerService_ProduceAtomic_FullMethodName, request, &response); err != nil {
		return Stored{}, err
	}
	stored := Stored{IsRepeat: response.IsRepeat}
	for index, write := range writes {
		stored.Positions = append(stored.Positions, Position{write.Topic, int(response.Partitions[index]), response.Offsets[index]})
	}
	return stored, nil
}
