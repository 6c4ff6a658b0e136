package mq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A RecordError ends a consumer whose handler has failed. The group gets that record again. With [Client.Process], Position is
// that of the batch's first record.
type RecordError struct {
	Position
	// Err is the error of the handler, or of a send that the handler has not waited for.
	Err error
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("mq: the handler has failed at offset %d of topic %s, partition %d: %v", e.Offset, e.Topic, e.Partition, e.Err)
}

func (e *RecordError) Unwrap() error { return e.Err }

// An ErrorHandler decides what becomes of a record whose handler has failed. failuresCount is 1 the first time that this
// consumer fails on the record.
type ErrorHandler func(ctx context.Context, record Record, err error, failuresCount int) Recovery

// A Recovery is the decision of an [ErrorHandler]. The zero value is [StopConsumer].
type Recovery struct {
	action recoveryAction
	delay  time.Duration
	topic  string
}

type recoveryAction int

const (
	stopConsumer recoveryAction = iota
	retryRecord
	skipRecord
	deadLetterRecord
)

// StopConsumer ends the consumer with a [RecordError].
func StopConsumer() Recovery { return Recovery{} }

// RetryRecord resumes at the record after a delay, during which the consumer handles no other record. A shutdown or the
// revocation of the partition ends the delay, and leaves the record uncommitted.
func RetryRecord(delay time.Duration) Recovery { return Recovery{action: retryRecord, delay: delay} }

// SkipRecord commits the record.
func SkipRecord() Recovery { return Recovery{action: skipRecord} }

// DeadLetterRecord stores a copy of the record in a topic, with the headers of a queue's dead letters, and then commits it. If
// the copy cannot be stored, the consumer ends.
func DeadLetterRecord(topic string) Recovery { return Recovery{action: deadLetterRecord, topic: topic} }

// sendDeadLetter changes the headers as a broker does for a rejected job.
func (c *Client) sendDeadLetter(ctx context.Context, topic, group string, record Record, cause error) error {
	// These headers would delay the copy, let it expire, or describe an earlier move.
	dropped := []string{deliverAtHeader, ttlHeader, "mq-dead-path", "mq-copy-of", "mq-appended-at"}
	bare := record
	bare.Headers = slices.DeleteFunc(slices.Clone(record.Headers), func(header Header) bool {
		return slices.Contains(dropped, header.Key)
	})

	letter := bare
	letter.SetHeader("mq-dead-origin", fmt.Appendf(nil, "%s/%d@%d", record.Topic, record.Partition, record.Offset))
	letter.SetHeader("mq-dead-group", []byte(group))
	letter.SetHeader("mq-dead-cause", []byte("rejected"))
	letter.SetHeader("mq-dead-reason", []byte(reasonOf(cause)))
	if ttl := record.Header(ttlHeader); ttl != nil {
		letter.SetHeader("mq-dead-ttl-ms", ttl)
	}
	if deliverAt := record.Header(deliverAtHeader); deliverAt != nil {
		letter.SetHeader("mq-dead-deliver-at", deliverAt)
	}

	_, err := c.Send(ctx, topic, letter)
	if errors.Is(err, ErrTooLarge) {
		_, err = c.Send(ctx, topic, bare)
	}
	return err
}
