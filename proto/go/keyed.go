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

// SendOnce stores a record once for its idempotency key, even if another process repeats the call within the topic's
// idempotency window, by default five minutes. A record without a key goes to the partition that the idempotency key selects.
//
// Concurrent calls share requests and the buffer with [Client.Send], and are stored in any order. A call is retried for up to
// Config.Timeout. Unlike a record of Send, it is given up when ctx ends or the client is closed.
func (c *Client) SendOnce(ctx context.Context, idempotencyKey, topic string, record Record, options ...SendOption) (Stored, error) {
	record, onOutcome := c.beforeSend(ctx, topic, record)
	position, isRepeat, err := c.produceOnce(ctx, idempotencyKey, Write{topic, record, options})
	if onOutcome != nil {
		onOutcome(position, err.asError())
	}
	if err != nil {
		return Stored{}, err
	}
	return Stored{[]Position{position}, isRepeat}, nil
}

func (c *Client) produceOnce(ctx context.Context, idempotencyKey string, write Write) (_ Position, isRepeat bool, _ *Error) {
	message, err := newOutgoing(write.Topic, write.Record, write.Options)
	if err != nil {
		return Position{}, false, err
	}

	call := c.producer.newKeyedCall(idempotencyKey)
	call.setRecord(write.Topic, message)
	if err := call.run(ctx); err != nil {
		return Position{}, false, err
	}
	return Position{write.Topic, int(call.response.Partitions[0]), call.response.Offsets[0]}, call.response.IsRepeat, nil
}

// SendAtomic stores records in several topics and commits a group's offsets, all or nothing. Calls without offsets share
// requests and the buffer, as those of [Client.SendOnce] do.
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
	call := c.producer.newKeyedCall(cmp.Or(key, rand.Text()))
	for _, write := range writes {
		message, err := newOutgoing(write.Topic, write.Record, write.Options)
		if err != nil {
			return Stored{}, err
		}
		call.addWrite(write.Topic, message)
	}

	if commit == nil && len(writes) > 0 {
		if err := call.run(ctx); err != nil {
			return Stored{}, err
		}
		return storedAt(writes, call.response.Partitions, call.response.Offsets, call.response.IsRepeat), nil
	}

	request := &mqv1.ProduceAtomicRequest{IdempotencyKey: call.message.IdempotencyKey, Writes: call.message.AtomicWrites, Commit: commit}
	var response mqv1.ProduceAtomicResponse
	if err := c.call(ctx, mqv1.ProducerService_ProduceAtomic_FullMethodName, request, &response); err != nil {
		return Stored{}, err
	}
	return storedAt(writes, response.Partitions, response.Offsets, response.IsRepeat), nil
}

func storedAt(writes []Write, partitions []int32, offsets []int64, isRepeat bool) Stored {
	positions := make([]Position, len(writes))
	for index, write := range writes {
		positions[index] = Position{write.Topic, int(partitions[index]), offsets[index]}
	}
	return Stored{positions, isRepeat}
}
