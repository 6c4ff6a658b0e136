package mq

import (
	"context"
	"math"

	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

type receiveStream = stream[mqv1.ReceiveRequest, mqv1.ReceiveResponse]

// A BatchHandler returns the results for some records of one partition.
type BatchHandler func(ctx context.Context, records []Record) ([]Write, error)

// Process stores the handler's results and commits their input in one atomic call, so each record has its effect exactly once.
// After a failure, the handler gets the same records again, so it should have no other effect. If its results are too large for
// one call, it gets half as many.
//
// Process reconnects for as long as errors are transient. It returns nil when ctx has ended and the batch in progress is
// stored, or else the first error of the broker, or a [RecordError] with that of the handler.
func (c *Client) Process(ctx context.Context, config ConsumerConfig, handler BatchHandler) error {
	start, err := config.message()
	if err != nil {
		return err
	}
	if config.OnError != nil {
		return invalid("Process does not take OnError; return a dead letter among the handler's results instead")
	}
	start.Atomic = true
	first := &mqv1.ReceiveRequest{Action: &mqv1.ReceiveRequest_Start{Start: start}}

	p := &processor{client: c, handler: handler, maxCount: math.MaxInt32}
	retry := c.newRetry()
	for ctx.Err() == nil {
		stream := openStream[mqv1.ReceiveRequest, mqv1.ReceiveResponse](retry, mqv1.GroupService_Receive_FullMethodName, first)
		interruption, err := p.processStream(ctx, stream)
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

type processor struct {
	client  *Client
	handler BatchHandler
	// maxCount limits the records of one call. It halves when results are refused for their size, and slowly grows again.
	maxCount int
}

// processStream returns the error of a request, or that of the handler, or neither when ctx has ended.
func (p *processor) processStream(ctx context.Context, stream *receiveStream) (*Error, error) {
	// The next response would skip the records whose results were not stored, so the stream must not be used again.
	defer stream.abandon()

	for ctx.Err() == nil {
		select {
		case response := <-stream.responses:
			if response == nil {
				return stream.err, nil
			}
			if interruption, err := p.processResponse(ctx, response); interruption != nil || err != nil {
				return interruption, err
			}
			stream.send(processed)
		case <-ctx.Done():
		}
	}
	return nil, nil
}

// processResponse stores a response in as many calls as its results need, unless ctx ends between two of them.
func (p *processor) processResponse(ctx context.Context, response *mqv1.ReceiveResponse) (*Error, error) {
	graceful := context.WithoutCancel(ctx)
	hasShrunk := false
	for rest := response.Records; ctx.Err() == nil; {
		count := min(len(rest), p.maxCount)
		writes, err := p.callHandler(graceful, response.TopicPartition, rest[:count])
		if err != nil {
			return nil, err
		}
		commit := response.Commit
		if count < len(rest) {
			commit = proto.CloneOf(commit)
			commit.Offsets[0].NextOffset = rest[count].Offset
		}

		_, refused := p.client.sendAtomic(graceful, "", writes, commit)
		switch {
		case refused == nil && count < len(rest):
			rest = rest[count:]
		case refused == nil:
			if !hasShrunk && p.maxCount < len(response.Records) {
				p.maxCount += p.maxCount/4 + 1
			}
			return nil, nil
		case !refused.mayBeTooMuch() || count <= 1:
			return refused, nil
		case refused.OutcomeUnknown:
			// Only a new stream can tell whether an earlier attempt has moved the group's offset.
			p.maxCount = count / 2
			refused.Transient = true
			return refused, nil
		default:
			p.maxCount = count / 2
			hasShrunk = true
		}
	}
	return nil, nil
}

// callHandler returns when the handler's own sends are settled too.
func (p *processor) callHandler(ctx context.Context, from *mqv1.TopicPartition, messages []*mqv1.Record) ([]Write, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	records := make([]Record, len(messages))
	for index, message := range messages {
		records[index] = receivedRecord(from, message)
	}
	first := records[0].Position

	owner := &handlerContext{Context: ctx}
	writes, err := p.handler(owner, records)
	if owner.ledger.end() {
		err = withLostSend(err, owner.ledger.outcome())
	}
	if err != nil {
		return nil, &RecordError{first, err}
	}
	return writes, nil
}
