package mq

import (
	"context"

	mqv1 "mq/v1"
)

type receiveStream = stream[mqv1.ReceiveRequest, mqv1.ReceiveResponse]

// A BatchHandler returns the results for some records of one partition.
type BatchHandler func(ctx context.Context, records []Record) ([]Write, error)

// Process stores the handler's results and commits their input in one atomic call, so each record has its effect exactly once.
// After a failure, the handler gets the same records again, so it should have no other effect.
//
// Process reconnects for as long as errors are transient. It returns nil when ctx has ended and the batch in progress is
// stored, or else the first error of the handler or the broker.
func (c *Client) Process(ctx context.Context, config ConsumerConfig, handler BatchHandler) error {
	start, err := config.message()
	if err != nil {
		return err
	}
	start.Atomic = true
	first := &mqv1.ReceiveRequest{Action: &mqv1.ReceiveRequest_Start{Start: start}}

	retry := c.newRetry()
	for ctx.Err() == nil {
		stream := openStream[mqv1.ReceiveRequest, mqv1.ReceiveResponse](retry, mqv1.GroupService_Receive_FullMethodName, first)
		interruption, err := c.processStream(ctx, stream, handler)
		// The next response would skip the records whose results were not stored, so the stream must not be used again.
		stream.abandon()

		if err != nil || interruption == nil {
			return err
		}
		if !interruption.Transient && !interruption.isLostMembership() {
			return interruption
		}
		c.config.Logger.Warn("mq: joining the group again", "group", config.Group, "error", interruption)
	}
	return nil
}

// processStream returns the error of a request, or that of the handler, or neither when ctx has ended.
func (c *Client) processStream(ctx context.Context, stream *receiveStream, handler BatchHandler) (*Error, error) {
	graceful := context.WithoutCancel(ctx)
	for ctx.Err() == nil {
		var response *mqv1.ReceiveResponse
		select {
		case response = <-stream.responses:
		case <-ctx.Done():
			return nil, nil
		}
		if response == nil {
			return stream.err, nil
		}

		var writes []Write
		if len(response.Records) > 0 {
			records := make([]Record, len(response.Records))
			for index, message := range response.Records {
				records[index] = receivedRecord(response.TopicPartition, message)
			}

			var err error
			before := c.ledger.mark()
			if writes, err = handler(graceful, records); err != nil {
				return nil, err
			}
			if lost := c.ledger.pass(before, c.ledger.barrier()); lost != nil {
				return nil, lost
			}
		}

		if _, err := c.sendAtomic(graceful, "", writes, response.Commit); err != nil {
			return err, nil
		}
		stream.send(processed)
	}
	return nil, nil
}
