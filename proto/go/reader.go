package mq

import (
	"context"

	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

// maxFetchWaitMs is how long the broker may hold a request while the partition has no new record.
const maxFetchWaitMs = 2_000

// A Reader reads one partition without a group. Only one goroutine at a time may use it.
type Reader struct {
	client *Client
	// partition has the topic's id, because offsets mean nothing in a new topic of the same name.
	partition  *mqv1.TopicPartition
	nextOffset int64
	fetched    []*mqv1.Record
}

// NewReader returns a reader whose position is fixed.
func (c *Client) NewReader(ctx context.Context, topic string, partition int, start Start) (*Reader, error) {
	number, refused := partitionNumber(partition)
	if refused != nil {
		return nil, refused
	}
	name := &mqv1.TopicPartition{Topic: topic, Partition: number}
	request := &mqv1.ListOffsetsRequest{Partitions: []*mqv1.PartitionOffsetSpec{{TopicPartition: name, Spec: start.message()}}}

	var response mqv1.ListOffsetsResponse
	err := c.poll(ctx, mqv1.ConsumerService_ListOffsets_FullMethodName, request, &response, func() *mqv1.ItemError {
		return response.Offsets[0].Error
	})
	if err != nil {
		return nil, err
	}
	return &Reader{client: c, partition: response.Offsets[0].TopicPartition, nextOffset: response.Offsets[0].Offset}, nil
}

// Next waits for the next record until ctx ends. It fails with [ErrOffsetOutOfRange] if that record has been deleted.
func (r *Reader) Next(ctx context.Context) (Record, error) {
	for len(r.fetched) == 0 {
		request := &mqv1.FetchRequest{
			Partitions: []*mqv1.FetchPartition{{TopicPartition: r.partition, Start: AtOffset(r.nextOffset).message()}},
			MaxWaitMs:  proto.Int32(int32(min(maxFetchWaitMs, r.client.config.Timeout.Milliseconds()/4))),
		}
		var response mqv1.FetchResponse
		err := r.client.poll(ctx, mqv1.ConsumerService_Fetch_FullMethodName, request, &response, func() *mqv1.ItemError {
			if len(response.Partitions) == 0 {
				return nil
			}
			return response.Partitions[0].Error
		})
		if err != nil {
			return Record{}, err
		}
		for _, fetched := range response.Partitions {
			r.fetched = fetched.Records
			r.nextOffset = fetched.NextOffset
		}
	}

	record := receivedRecord(r.partition, r.fetched[0])
	r.fetched = r.fetched[1:]
	return record, nil
}

// poll repeats a request for one partition until ctx ends, for as long as the call or the partition has a transient error.
func (c *Client) poll(ctx context.Context, method string, request, response any, partitionError func() *mqv1.ItemError) *Error {
	retry := c.newLongRetry()
	for {
		err := retry.attempt(ctx, method, request, response)
		if err == nil && partitionError() != nil {
			err = retry.failed(itemError(partitionError()))
			retry.pause = maxPause // the call itself has succeeded, which resets the pause
		}
		if err == nil || !err.Transient {
			return err
		}

		if !retry.wait(ctx) {
			return contextError(ctx, nil)
		}
		c.config.Logger.Warn("mq: the reader is retrying", "error", err.withOutcome(false))
	}
}
