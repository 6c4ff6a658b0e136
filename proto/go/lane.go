package mq

import (
	"math"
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

// A lane has the records of one partition. It has one batch in flight, and what arrives meanwhile forms the next.
//
// A running lane belongs either to an outbox, or to a goroutine that gets a producer id or pauses after a failure.
//
// A batch carries a producer id, an epoch and a sequence, by which the partition recognises a retry. A batch is in doubt once
// an attempt may have stored it, and must then be repeated unchanged. Any other batch starts a new epoch after a failure.
type lane struct {
	topic     *topic
	partition int32
	queue     []*queued
	// batch has the records of the present attempt, or those that are in doubt. It is nil if the next batch is still to be cut.
	batch     []*queued
	isInDoubt bool
	isRunning bool
	retry     retry
	// maxCount shrinks when a batch is refused, until the record that causes it fails alone.
	maxCount     int
	failingSince time.Time

	// identity is that of the next batch, or nil if the lane needs a producer id other than lastID.
	identity *mqv1.ProducerIdentity
	lastID   int64
	// topicID is the id that the topic had when the partition last stored a batch of the lane.
	topicID string
}

func (l *lane) add(entry *queued) {
	l.queue = append(l.queue, entry)
	if !l.isRunning {
		l.isRunning = true
		client := l.topic.producer.client
		l.retry = retry{client: client, timeout: min(client.firstTimeout(), client.config.DeliveryTimeout)}
		l.advance()
	}
}

// advance begins the next attempt, or makes the lane idle. The caller holds the producer's mutex.
func (l *lane) advance() {
	switch {
	case l.batch == nil && len(l.queue) == 0:
		l.queue = nil
		l.isRunning = false
		l.failingSince = time.Time{}
	case l.identity == nil:
		go l.identify()
	default:
		l.topic.producer.submit(l, &l.retry)
	}
}

func (l *lane) identify() {
	began := time.Now()
	identity, err := l.topic.newIdentity(&l.retry, l.lastID)
	if err != nil {
		l.backOff(err, began)
		return
	}

	l.topic.producer.mu.Lock()
	defer l.topic.producer.mu.Unlock()
	l.identity = identity
	l.lastID = identity.ProducerId
	l.advance()
}

func (l *lane) overheadBytes() int64 { return int64(itemOverheadBytes + len(l.topic.name)) }

func (l *lane) minBytes() int64 {
	if l.isInDoubt {
		return l.batchBytes()
	}
	return l.overheadBytes() + l.queue[0].wireBytes
}

func (l *lane) batchBytes() int64 {
	sizeBytes := l.overheadBytes()
	for _, entry := range l.batch {
		sizeBytes += entry.wireBytes
	}
	return sizeBytes
}

func (l *lane) join(request *request, roomBytes int64) {
	if !l.isInDoubt && l.cut(roomBytes-l.overheadBytes()) {
		request.isCut = true
	}
	request.lanes = append(request.lanes, l)
	request.recordsCount += len(l.batch)
	request.sizeBytes += l.batchBytes()
	request.timeout = max(request.timeout, l.retry.timeout)
}

// cut moves at least one record from the queue to the batch. It returns true if more room would have made the batch larger.
func (l *lane) cut(roomBytes int64) (lacksRoom bool) {
	if l.topicID == "" {
		l.topicID = l.topic.id
	}

	count := 0
	sizeBytes := int64(0)
	for _, entry := range l.queue[:min(len(l.queue), l.maxCount)] {
		sizeBytes += entry.sizeBytes
		roomBytes -= entry.wireBytes
		if count > 0 && (sizeBytes > maxBatchBytes || roomBytes < 0) {
			lacksRoom = sizeBytes <= maxBatchBytes
			break
		}
		count++
	}

	l.batch = slices.Clone(l.queue[:count])
	clear(l.queue[:count])
	l.queue = l.queue[count:]
	return lacksRoom
}

func (l *lane) message(requestTimeout time.Duration) *mqv1.ProduceRequest {
	message := &mqv1.ProduceRequest{Topic: l.topic.name, Partition: &l.partition, Producer: l.identity}
	// Another item's longer timeout must not keep these records beyond their delivery timeout.
	if l.retry.timeout < requestTimeout {
		message.TimeoutMs = int32(max(l.retry.timeout.Milliseconds(), 1))
	}
	message.Records = make([]*mqv1.Record, len(l.batch))
	for index, entry := range l.batch {
		message.Records[index] = entry.record
	}
	return message
}

// putBack keeps the epoch, because the broker has refused the request without reading the batch.
func (l *lane) putBack() {
	if !l.isInDoubt {
		l.queue = append(l.batch, l.queue...)
		l.batch = nil
	}
}

// stored gets the offset of the batch's first record. The caller holds the producer's mutex.
func (l *lane) stored(offset int64) {
	l.retry.succeeded()
	l.identity.BaseSequence = (l.identity.BaseSequence + int32(len(l.batch))) & math.MaxInt32
	l.failingSince = time.Time{}
	l.topicID = l.topic.id
	l.maxCount = min(l.maxCount+l.maxCount/4+1, maxBatchCount)
	l.topic.noteAttempt(l.partition, true)
	for index, entry := range l.batch {
		l.topic.producer.settle(entry, Position{l.topic.name, int(l.partition), offset + int64(index)}, nil)
	}

	l.batch = nil
	l.isInDoubt = false
	l.advance()
}

func (l *lane) fail(err *Error, broker int32, began time.Time) {
	go l.backOff(l.retry.failedAt(broker, err), began)
}

// backOff handles a failed attempt, and begins the next one after a pause.
func (l *lane) backOff(err *Error, began time.Time) {
	producer := l.topic.producer
	if l.isInDoubt && err.isStaleProducer() {
		err = l.checkForPromotion(err)
	}
	l.failed(err, began)
	if err.isStaleProducer() {
		l.retry.pause = max(l.retry.pause, minPause)
	}
	l.retry.wait(producer.client.lifetime)

	producer.mu.Lock()
	defer producer.mu.Unlock()
	l.advance()
}

// checkForPromotion ends the doubt if the topic has a new id. A promoted standby does not know the batch's sequence.
func (l *lane) checkForPromotion(refused *Error) *Error {
	description, err := l.topic.describe(&l.retry)
	if err != nil {
		return err
	}
	if string(description.TopicId) != l.topicID {
		logger := l.topic.producer.client.config.Logger
		logger.Warn("mq: the topic has a new id; records are sent again, and may be stored twice", "topic", l.topic.name)
		l.isInDoubt = false
	}
	return refused
}

func (l *lane) failed(err *Error, began time.Time) {
	producer := l.topic.producer
	producer.mu.Lock()
	defer producer.mu.Unlock()

	// A failure before the lane had joined a request counts for the batch that it would have sent.
	if l.batch == nil {
		l.cut(math.MaxInt64)
	}
	batch := l.batch
	l.isInDoubt = l.isInDoubt || err.OutcomeUnknown
	isDivisible := len(batch) > 1 && err.mayBeTooMuch()
	switch {
	case l.isInDoubt && err.Transient:
		if len(producer.expire(l.topic.name, batch, err.withOutcome(true))) == 0 {
			l.isInDoubt = false
		}
	case l.isInDoubt:
		producer.fail(l.topic.name, batch, err.withOutcome(true))
		l.isInDoubt = false
	case err.Transient || err.isStaleProducer():
		l.queue = append(batch, l.queue...)
	case isDivisible:
		l.queue = append(batch, l.queue...)
		l.maxCount = len(batch) / 2
	default:
		producer.fail(l.topic.name, batch, err)
	}

	if !l.isInDoubt {
		l.batch = nil
		l.beginEpoch(err)
	}
	if err.Reason == ErrClosed {
		producer.fail(l.topic.name, l.queue, err.withOutcome(false))
		l.queue = nil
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
