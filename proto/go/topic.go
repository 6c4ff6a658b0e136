package mq

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	mqv1 "mq/v1"
)

const (
	// refreshInterval is how long a topic's description is trusted while no request fails.
	refreshInterval = 10 * time.Second
	// stickyBytes is the most that goes to one partition in a row, of the records without a key.
	stickyBytes = 64 << 10
)

// A topic chooses the partitions of a producer's records.
type topic struct {
	producer *producer
	name     string
	id       string
	// isAvailable has an element for each partition, and is empty until the topic has been described.
	isAvailable  []bool
	unrouted     []*queued
	lanes        map[int32]*lane
	refreshAt    time.Time
	isDescribing bool

	// sticky is the partition for records without a key.
	sticky          int32
	stickySentBytes int64

	// idMu is held while a producer id is requested, so that the lanes share the result.
	idMu       sync.Mutex
	producerID int64
}

func (t *topic) add(entry *queued, now time.Time) {
	if len(t.isAvailable) > 0 {
		t.route(entry)
	} else {
		t.unrouted = append(t.unrouted, entry)
	}
	t.refreshIfDue(now)
}

func (t *topic) route(entry *queued) {
	partition := entry.partition
	switch {
	case entry.isKeyless():
		partition = t.sticky
		if t.stickySentBytes += entry.sizeBytes; t.stickySentBytes >= stickyBytes {
			t.advanceSticky()
		}
	case partition == anyPartition:
		partition = int32(murmur2(entry.record.Key)&0x7fffffff) % int32(len(t.isAvailable))
	}

	if t.lanes[partition] == nil {
		t.lanes[partition] = &lane{topic: t, partition: partition, maxCount: maxBatchCount}
	}
	t.lanes[partition].add(entry)
}

func (q *queued) isKeyless() bool { return q.partition == anyPartition && q.record.Key == nil }

// advanceSticky moves to the next available partition, if there is one.
func (t *topic) advanceSticky() {
	t.stickySentBytes = 0
	count := int32(len(t.isAvailable))
	for step := range count {
		if next := (t.sticky + step + 1) % count; t.isAvailable[next] {
			t.sticky = next
			return
		}
	}
}

// noteAttempt records whether a partition has stored a batch.
func (t *topic) noteAttempt(partition int32, hasSucceeded bool) {
	if int(partition) < len(t.isAvailable) {
		t.isAvailable[partition] = hasSucceeded
	}
	if partition == t.sticky {
		t.advanceSticky()
	}
}

func (t *topic) refreshIfDue(now time.Time) {
	if !t.isDescribing && !now.Before(t.refreshAt) {
		t.isDescribing = true
		go func() {
			retry := t.producer.client.newRetry()
			for !t.described(t.describe(retry)) {
				retry.wait(t.producer.client.lifetime)
			}
		}()
	}
}

func (t *topic) describe(retry *retry) (*mqv1.Topic, *Error) {
	var response mqv1.DescribeTopicResponse
	request := &mqv1.DescribeTopicRequest{Topic: t.name}
	err := retry.attempt(t.producer.client.lifetime, mqv1.AdminService_DescribeTopic_FullMethodName, request, &response)
	return response.Topic, err
}

// described returns false if records still wait for a description.
func (t *topic) described(description *mqv1.Topic, err *Error) bool {
	t.producer.mu.Lock()
	defer t.producer.mu.Unlock()

	switch {
	case err == nil:
		t.update(description)
	case err.Transient:
		t.unrouted = t.producer.expire(t.name, t.unrouted, err.withOutcome(false))
	default:
		t.producer.fail(t.name, t.unrouted, err.withOutcome(false))
		t.unrouted = nil
	}
	if len(t.unrouted) > 0 {
		return false
	}

	if len(t.isAvailable) == 0 {
		delete(t.producer.topics, t.name)
	}
	t.isDescribing = false
	t.refreshAt = time.Now().Add(refreshInterval)
	return true
}

func (t *topic) update(description *mqv1.Topic) {
	t.id = string(description.TopicId)
	t.isAvailable = make([]bool, description.PartitionCount)
	for _, partition := range description.Partitions {
		isInSync := slices.ContainsFunc(partition.Replicas, (*mqv1.Replica).GetInSync)
		t.isAvailable[partition.Id] = partition.LeaderId != 0 && isInSync
	}

	// A random start keeps short-lived programs from all writing to partition 0.
	t.sticky = rand.Int32N(description.PartitionCount)
	t.advanceSticky()
	for _, entry := range t.unrouted {
		t.route(entry)
	}
	t.unrouted = nil
}

// newIdentity returns a producer id that is newer than a lane's last one, which is 0 at first.
func (t *topic) newIdentity(retry *retry, lastID int64) (*mqv1.ProducerIdentity, *Error) {
	t.idMu.Lock()
	defer t.idMu.Unlock()

	if t.producerID == lastID {
		var response mqv1.InitProducerResponse
		method := mqv1.ProducerService_InitProducer_FullMethodName
		if err := retry.attempt(t.producer.client.lifetime, method, &mqv1.InitProducerRequest{}, &response); err != nil {
			return nil, err.withOutcome(false)
		}
		t.producerID = response.ProducerId
	}
	return &mqv1.ProducerIdentity{ProducerId: t.producerID}, nil
}

// murmur2 is the hash by which brokers and Kafka's clients choose the partition of a key.
func murmur2(key []byte) uint32 {
	const factor = 0x5bd1e995
	hash := 0x9747b28c ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		word := binary.LittleEndian.Uint32(key) * factor
		hash = hash*factor ^ (word^word>>24)*factor
	}

	if len(key) > 0 {
		var last [4]byte
		copy(last[:], key)
		hash = (hash ^ binary.LittleEndian.Uint32(last[:])) * factor
	}
	hash = (hash ^ hash>>13) * factor
	return hash ^ hash>>15
}
