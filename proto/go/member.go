package mq

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

var processed = &mqv1.ReceiveRequest{Action: &mqv1.ReceiveRequest_Processed{Processed: &mqv1.Processed{}}}

// A member keeps a consumer's place in its group. One goroutine owns its state, so it reconnects and releases partitions
// while the handler runs.
type member struct {
	client *Client
	start  *mqv1.ReceiveStart
	retry  *retry

	// The consumer takes a batch, and answers with the number of records that it has finished.
	batches  chan *batch
	progress chan int
	joined   chan struct{}
	closing  chan struct{}
	ended    chan struct{}
	// failure may be read once ended is closed.
	failure *Error

	stream *receiveStream
	// isOpen is set from the stream's first response until it is half-closed.
	isOpen    bool
	hasJoined bool
	isClosing bool
	hasLeft   bool
	giveUpAt  time.Time

	partitions map[partitionKey]*partition
	inbox      []*batch
	inHand     *batch
	// uncommitted and revoked are subsets of partitions.
	uncommitted, revoked map[*partition]bool
	// committing has the offsets of the one commit in flight. After a failure, it is cleared by the next tick.
	committing      map[*partition]int64
	hasCommitFailed bool
	// wasTooSlow is set if the member was removed for its handler's speed, and has committed nothing since.
	wasTooSlow bool
}

// A partitionKey has the topic's id, because offsets mean nothing in a new topic of the same name.
type partitionKey struct {
	topicID   string
	partition int32
}

func keyOf(name *mqv1.TopicPartition) partitionKey {
	return partitionKey{string(name.TopicId), name.Partition}
}

// A partition is one assignment. Its positions are next offsets, and committed <= finished.
type partition struct {
	name                *mqv1.TopicPartition
	committed, finished int64
	// failed belongs to the goroutine of Consumer.Run.
	failed failedRecord
}

// A batch is the rest of one response.
type batch struct {
	stream     *receiveStream
	partition  *partition
	records    []*mqv1.Record
	nextOffset int64
	// uninterrupted ends when the consumer should hand the batch back.
	uninterrupted context.Context
	interrupt     context.CancelFunc
}

func newMember(client *Client, start *mqv1.ReceiveStart) *member {
	start.Manual = true
	start.MemberId = rand.Text()
	return &member{
		client:      client,
		start:       start,
		retry:       client.newRetry(),
		batches:     make(chan *batch),
		progress:    make(chan int),
		joined:      make(chan struct{}),
		closing:     make(chan struct{}),
		ended:       make(chan struct{}),
		partitions:  map[partitionKey]*partition{},
		uncommitted: map[*partition]bool{},
		revoked:     map[*partition]bool{},
	}
}

func (m *member) run() {
	defer close(m.ended)
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()

	closing := m.closing
	for m.advance() {
		var offer chan *batch
		next := m.nextBatch()
		if next != nil {
			offer = m.batches
		}

		select {
		case offer <- next:
			m.inHand = next
			m.inbox = m.inbox[1:]
		case count := <-m.progress:
			m.handled(count)
		case response := <-m.stream.channel():
			m.received(response)
		case <-closing:
			closing = nil
			m.beginClosing(nil)
		case <-ticker.C:
			if m.hasCommitFailed {
				m.hasCommitFailed = false
				m.committing = nil
			}
		}
	}

	m.stream.abandon()
	if m.failure == nil && len(m.uncommitted) > 0 {
		problem := "the last commit is unconfirmed, so its records may be delivered again"
		m.failure = &Error{Reason: errUnavailable, Message: problem, Transient: true, OutcomeUnknown: true}
	}
}

// advance sends what the state calls for, and returns false when the member has ended.
func (m *member) advance() bool {
	if m.isClosing && m.inHand == nil {
		if m.giveUpAt.IsZero() {
			m.giveUpAt = time.Now().Add(closeTimeout)
		}
		hasNothingToSend := m.hasLeft || len(m.uncommitted) == 0
		if (m.stream == nil && hasNothingToSend) || time.Now().After(m.giveUpAt) {
			return false
		}
	}

	// A removed member whose handler hangs would take partitions from the others again.
	mayJoin := len(m.partitions) > 0 || m.inHand == nil
	if m.stream == nil && !m.hasLeft && mayJoin {
		m.connect()
	}
	if !m.isOpen {
		return true
	}

	m.commit()
	m.release()
	if m.isClosing && m.inHand == nil && len(m.uncommitted) == 0 {
		m.isOpen = false
		m.hasLeft = true
		m.stream.halfClose()
	}
	return true
}

func (m *member) connect() {
	var headers []string
	if len(m.partitions) > 0 {
		// The positions hold only while the member stays in its group, so a removal must be reported.
		headers = []string{"mq-resume-member", "true"}
	}
	m.start.StreamNumber++
	first := &mqv1.ReceiveRequest{Action: &mqv1.ReceiveRequest_Start{Start: proto.CloneOf(m.start)}}
	m.stream = openStream[mqv1.ReceiveRequest, mqv1.ReceiveResponse](m.retry, mqv1.GroupService_Receive_FullMethodName, first, headers...)
}

func (m *member) commit() {
	if m.committing != nil || len(m.uncommitted) == 0 {
		return
	}
	m.committing = map[*partition]int64{}
	commit := &mqv1.CommitOffsets{}
	for p := range m.uncommitted {
		m.committing[p] = p.finished
		commit.Offsets = append(commit.Offsets, &mqv1.CommittedOffset{TopicPartition: p.name, NextOffset: p.finished})
	}
	m.stream.send(&mqv1.ReceiveRequest{Action: &mqv1.ReceiveRequest_Commit{Commit: commit}})
}

// release gives up the revoked partitions of which the handler has no uncommitted records.
func (m *member) release() {
	var names []*mqv1.TopicPartition
	for p := range m.revoked {
		if !m.uncommitted[p] && !m.isInHand(p) {
			names = append(names, p.name)
			m.forget(p)
		}
	}
	if len(names) > 0 {
		m.stream.send(&mqv1.ReceiveRequest{Action: &mqv1.ReceiveRequest_Release{Release: &mqv1.Release{Partitions: names}}})
	}
}

// nextBatch returns the first batch of the inbox that has work, if the consumer may take it.
func (m *member) nextBatch() *batch {
	for m.isOpen && !m.isClosing && m.inHand == nil && len(m.inbox) > 0 {
		first := m.inbox[0]
		if m.owns(first.partition) && !m.revoked[first.partition] {
			// A new stream begins at the committed offset, and so repeats the records that were finished since.
			for len(first.records) > 0 && first.records[0].Offset < first.partition.finished {
				first.records = first.records[1:]
			}
			if len(first.records) > 0 {
				return first
			}
		}
		m.inbox = m.inbox[1:]
		m.stream.send(processed)
	}
	return nil
}

func (m *member) handled(count int) {
	batch := m.inHand
	m.inHand = nil
	if count > 0 && m.owns(batch.partition) {
		batch.partition.finished = batch.records[count-1].Offset + 1
		if count == len(batch.records) {
			batch.partition.finished = batch.nextOffset
		}
		m.uncommitted[batch.partition] = true
	}
	if batch.stream == m.stream {
		m.inbox = slices.Insert(m.inbox, 0, batch)
	}
}

func (m *member) received(response *mqv1.ReceiveResponse) {
	switch {
	case response == nil:
		m.disconnected(m.stream.err)
	case m.hasLeft:
	case response.Assigned != nil:
		m.assigned(response.Assigned)
	case response.Revoked != nil:
		m.revoke(response.Revoked)
	case response.Committed != nil:
		m.committed(response.Committed.Error)
	case !m.isOpen:
		m.hasLeft = true
		m.beginClosing(&Error{Reason: "UNIMPLEMENTED", Message: "consumers need brokers of version 0.15 or later"})
		m.stream.cancel(nil)
	case response.TopicPartition != nil:
		p := m.partitions[keyOf(response.TopicPartition)]
		received := &batch{stream: m.stream, partition: p, records: response.Records, nextOffset: response.NextOffset}
		received.uninterrupted, received.interrupt = context.WithCancel(context.Background())
		m.inbox = append(m.inbox, received)
	}
}

func (m *member) assigned(assigned *mqv1.Assigned) {
	// The first response of a stream lists the partitions that the member has kept.
	missing := map[partitionKey]*partition{}
	if !m.isOpen {
		missing = maps.Clone(m.partitions)
	}
	for _, start := range assigned.Added {
		key := keyOf(start.TopicPartition)
		delete(missing, key)
		kept := m.partitions[key]
		if kept != nil && !m.isOpen && kept.committed <= start.NextOffset && start.NextOffset <= kept.finished {
			delete(m.revoked, kept)
			continue
		}
		if kept != nil { // another member or an operator has moved the offset
			m.lose(kept)
		}
		m.partitions[key] = &partition{name: start.TopicPartition, committed: start.NextOffset, finished: start.NextOffset}
	}
	for _, p := range missing {
		m.lose(p)
	}

	m.isOpen = true
	if !m.hasJoined {
		m.hasJoined = true
		close(m.joined)
	}
}

func (m *member) revoke(revoked *mqv1.Revoked) {
	for _, name := range revoked.Partitions {
		p := m.partitions[keyOf(name)]
		switch {
		case p == nil:
		case revoked.Lost:
			m.lose(p)
		default:
			m.revoked[p] = true
			if m.isInHand(p) {
				m.inHand.interrupt()
			}
		}
	}
}

func (m *member) committed(item *mqv1.ItemError) {
	if item != nil {
		m.hasCommitFailed = true
		// After a loss, the stream says which partitions are gone, and the next commit leaves them out.
		if err := itemError(item); !err.Transient && !err.isLostMembership() {
			clear(m.uncommitted)
			m.beginClosing(err)
		}
		return
	}

	for p, offset := range m.committing {
		p.committed = offset
		if p.finished == offset {
			delete(m.uncommitted, p)
		}
	}
	m.committing = nil
	m.wasTooSlow = false
}

func (m *member) disconnected(err *Error) {
	m.stream = nil
	m.isOpen = false
	m.inbox = nil
	m.committing = nil
	m.hasCommitFailed = false
	// Without a stream, the member would not hear that it has lost a partition.
	if m.inHand != nil {
		m.inHand.interrupt()
	}

	switch {
	case m.hasLeft:
	case err.Transient || err.isLostMembership():
		m.client.config.Logger.Warn("mq: the consumer is reconnecting", "group", m.start.Group, "error", err)
		if err.isLostMembership() {
			m.start.MemberId = rand.Text()
			for _, p := range m.partitions {
				m.lose(p)
			}
		}
	default:
		m.hasLeft = true
		m.beginClosing(err)
	}
}

func (m *member) lose(p *partition) {
	if m.isInHand(p) || m.uncommitted[p] {
		m.client.config.Logger.Warn("mq: the consumer has lost a partition, whose last records may be delivered again",
			"group", m.start.Group, "topic", p.name.Topic, "partition", p.name.Partition)
	}
	if m.isInHand(p) {
		m.inHand.interrupt()
	}

	// Slow members that kept joining would remove each other for ever, so the second time in a row is fatal.
	if m.isInHand(p) && m.revoked[p] {
		if m.wasTooSlow {
			m.beginClosing(&Error{Reason: errUnknownMember, Message: "the handler takes longer than RebalanceTimeout; raise that"})
		}
		m.wasTooSlow = true
	}
	m.forget(p)
}

func (m *member) forget(p *partition) {
	delete(m.partitions, keyOf(p.name))
	delete(m.uncommitted, p)
	delete(m.revoked, p)
}

func (m *member) beginClosing(failure *Error) {
	m.isClosing = true
	if m.failure == nil {
		m.failure = failure
	}
	if m.inHand != nil {
		m.inHand.interrupt()
	}
}

func (m *member) owns(p *partition) bool     { return p != nil && m.partitions[keyOf(p.name)] == p }
func (m *member) isInHand(p *partition) bool { return m.inHand != nil && m.inHand.partition == p }
