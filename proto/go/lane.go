package mq

import (
	"math"
	"runtime"
	"slices"
	"time"

	mqv1 "mq/v1"
)

const (
	maxBatchCount = 10_000
	// maxBatchBytes is below the default of max.message.bytes.
	maxBatchBytes = 900_000
	// divertAfter is how long a partition may fail before its records without a key go elsewhere. An election is shorter.
	divertAfter = 3 * time.Second
)

// A lane sends the records of one partition. It has one request in flight, and what arrives meanwhile forms the next batch.
//
// A request carries a producer id, an epoch and a sequence, by which the partition recognises a retry. A batch is in doubt once
// an attempt may have stored it, and must then be repeated unchanged. Any other batch starts a new epoch after a failure.
type lane struct {
	topic     *topic
	partition int32
	queue     []*queued
	inDoubt   []*queued
	isRunning bool
	// maxCount shrinks when a batch is refused, until the record that causes it fails alone.
	maxCount     int
	failingSince time.Time

	// identity is that of the next request, or nil if the lane needs a producer id other than lastID.
	identity *mqv1.ProducerIdentity
	lastID   int64
	// topicID is the id that the topic had when the partition last stored a batch of the lane.
	topicID string
}

func (l *lane) add(entry *queued) {
	l.queue = append(l.queue, entry)
	if !l.isRunning {
		l.isRunning = true
		go l.run()
	}
}

func (l *lane) run() {
	client := l.topic.producer.client
	retry := client.newRetry()
	retry.timeout = min(retry.timeout, client.config.DeliveryTimeout)

	for batch := l.nextBatch(); batch != nil; batch = l.nextBatch() {
		began := time.Now()
		offset, err := l.attempt(retry, batch)
		if err == nil {
			l.stored(batch, offset)
			// The callers that were just resumed often send again. Letting them run first makes fewer and larger batches.
			runtime.Gosched()
			continue
		}

		if l.inDoubt != nil && err.isStaleProducer() {
			err = l.checkForPromotion(retry, err)
		}
		l.failed(batch, err, began)
		if err.isStaleProducer() {
			retry.pause = max(retry.pause, minPause)
		}
		retry.wait(client.lifetime)
	}
}

// nextBatch returns nil when the lane has become idle.
func (l *lane) nextBatch() []*queued {
	l.topic.producer.mu.Lock()
	defer l.topic.producer.mu.Unlock()

	if l.inDoubt != nil {
		return l.inDoubt
	}
	if len(l.queue) == 0 {
		l.queue = nil
		l.isRunning = false
		l.failingSince = time.Time{}
		return nil
	}
	if l.topicID == "" {
		l.topicID = l.topic.id
	}

	count := 0
	for sizeBytes := int64(0); count < min(len(l.queue), l.maxCount); count++ {
		if sizeBytes += l.queue[count].sizeBytes; sizeBytes > maxBatchBytes && count > 0 {
			break
		}
	}
	batch := slices.Clone(l.queue[:count])
	clear(l.queue[:count])
	l.queue = l.queue[count:]
	return batch
}

// attempt returns the offset of the first record.
func (l *lane) attempt(retry *retry, batch []*queued) (int64, *Error) {
	producer := l.topic.producer
	if producer.requests.Acquire(producer.client.lifetime, 1) != nil {
		return 0, closedError()
	}
	defer producer.requests.Release(1)

	if l.identity == nil {
		identity, err := l.topic.newIdentity(retry, l.lastID)
		if err != nil {
			return 0, err
		}
		l.identity = identity
		l.lastID = identity.ProducerId
	}

	request := &mqv1.ProduceRequest{Topic: l.topic.name, Partition: &l.partition, Producer: l.identity}
	request.Records = make([]*mqv1.Record, len(batch))
	for index, entry := range batch {
		request.Records[index] = entry.record
	}
	var response mqv1.ProduceResponse
	if err := retry.attempt(producer.client.lifetime, mqv1.ProducerService_Produce_FullMethodName, request, &response); err != nil {
		return 0, err
	}
	return response.Partitions[0].BaseOffset, nil
}

func (l *lane) stored(batch []*queued, offset int64) {
	producer := l.topic.producer
	producer.mu.Lock()
	defer producer.mu.Unlock()

	l.identity.BaseSequence = (l.identity.BaseSequence + int32(len(batch))) & math.MaxInt32
	l.inDoubt = nil
	l.failingSince = time.Time{}
	l.topicID = l.topic.id
	l.maxCount = min(l.maxCount+l.maxCount/4+1, maxBatchCount)
	l.topic.noteAttempt(l.partition, true)
	for index, entry := range batch {
		producer.settle(entry, Position{l.topic.name, int(l.partition), offset + int64(index)}, nil)
	}
}

// checkForPromotion ends the doubt if the topic has a new id. A promoted standby does not know the batch's sequence.
func (l *lane) checkForPromotion(retry *retry, refused *Error) *Error {
	description, err := l.topic.describe(retry)
	if err != nil {
		return err
	}
	if string(description.TopicId) != l.topicID {
		logger := l.topic.producer.client.config.Logger
		logger.Warn("mq: the topic has a new id; records are sent again, and may be stored twice", "topic", l.topic.name)
		l.inDoubt = nil
	}
	return refused
}

func (l *lane) failed(batch []*queued, err *Error, began time.Time) {
	producer := l.topic.producer
	producer.mu.Lock()
	defer producer.mu.Unlock()

	if err.OutcomeUnknown {
		l.inDoubt = batch
	}
	isDivisible := len(batch) > 1 && err.mayBeTooMuch()
	switch {
	case l.inDoubt != nil && err.Transient:
		if len(producer.expire(l.topic.name, batch, err.withOutcome(true))) == 0 {
			l.inDoubt = nil
		}
	case l.inDoubt != nil:
		producer.fail(l.topic.name, batch, err.withOutcome(true))
		l.inDoubt = nil
	case err.Transient || err.isStaleProducer():
		l.queue = append(batch, l.queue...)
	case isDivisible:
		l.queue = append(batch, l.queue...)
		l.maxCount = len(batch) / 2
	default:
		producer.fail(l.topic.name, batch, err)
	}

	if l.inDoubt == nil {
		l.beginEpoch(err)
	}
	if err.Transient || err.isStaleProducer() {
		l.queue = producer.expire(l.topic.name, l.queue, err.withOutcome(false))
	}
	if err.Transient {
		l.divertKeyless(began)
	} else if !isDivisible {
		l.topic.refreshAt = time.Time{}
	}
}

// beginEpoch keeps the partition from taking other records for a retry, and from storing a late attempt behind them.
func (l *lane) beginEpoch(err *Error) {
	if l.identity == nil || err.isStaleProducer() || l.identity.ProducerEpoch == math.MaxInt16 {
		l.identity = nil
		return
	}
	l.identity = &mqv1.ProducerIdentity{ProducerId: l.identity.ProducerId, ProducerEpoch: l.identity.ProducerEpoch + 1}
}

// divertKeyless takes a failing partition out of the rotation, and in time moves its waiting records that can go anywhere.
func (l *lane) divertKeyless(attemptBegan time.Time) {
	l.topic.noteAttempt(l.partition, false)
	if l.failingSince.IsZero() {
		l.failingSince = attemptBegan
	}
	if time.Since(l.failingSince) < divertAfter {
		return
	}

	l.topic.refreshIfDue(time.Now())
	if !l.topic.isAvailable[l.topic.sticky] {
		return
	}
	l.queue = slices.DeleteFunc(l.queue, func(entry *queued) bool {
		if entry.isKeyless() {
			l.topic.route(entry)
		}
		return entry.isKeyless()
	})
}
