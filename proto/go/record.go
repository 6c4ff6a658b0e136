package mq

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	mqv1 "mq/v1"
)

const (
	deliverAtHeader = "mq-deliver-at"
	ttlHeader       = "mq-ttl-ms"
)

// A Record is a message. One that was received can be sent again as it is.
type Record struct {
	// Key chooses the partition. A nil key or value is null, which differs from an empty one.
	Key, Value []byte
	// Headers are ordered, and their keys may repeat.
	Headers []Header
	// Timestamp is stored in milliseconds. The default is the broker's time.
	Timestamp time.Time
	// Position says where a received record is stored. Sending ignores it.
	Position
}

// A Header is an attribute of a record.
type Header struct {
	Key   string
	Value []byte
}

// Header returns the value of the last header with this key, or nil if there is none.
func (r Record) Header(key string) []byte {
	for _, header := range slices.Backward(r.Headers) {
		if header.Key == key {
			return header.Value
		}
	}
	return nil
}

// SetHeader replaces all headers with this key. Other copies of the record keep their headers.
func (r *Record) SetHeader(key string, value []byte) {
	others := slices.DeleteFunc(slices.Clone(r.Headers), func(header Header) bool { return header.Key == key })
	r.Headers = append(others, Header{Key: key, Value: value})
}

// A Position says where a record is stored.
type Position struct {
	Topic     string
	Partition int
	Offset    int64
}

// A SendOption changes how a record is sent. The delay, the TTL and the priority are headers, and take effect only in queues.
type SendOption func(*outgoing) *Error

// WithPartition chooses the partition, instead of the record's key.
func WithPartition(partition int) SendOption {
	return func(o *outgoing) *Error {
		number, refused := partitionNumber(partition)
		o.partition = number
		return refused
	}
}

// partitionNumber refuses a partition that the conversion would turn into another one.
func partitionNumber(partition int) (int32, *Error) {
	if partition < 0 || partition > math.MaxInt32 {
		return 0, invalid("the partition is %d; expected 0 or more", partition)
	}
	return int32(partition), nil
}

// WithDelay keeps queues from delivering the record until the delay has passed.
func WithDelay(delay time.Duration) SendOption {
	return func(o *outgoing) *Error {
		return o.setHeader(deliverAtHeader, time.Now().Add(delay).UnixMilli())
	}
}

// WithTTL makes the record expire if no worker has received it in time.
func WithTTL(ttl time.Duration) SendOption {
	return func(o *outgoing) *Error { return o.setHeader(ttlHeader, ttl.Milliseconds()) }
}

// WithPriority makes queues with the config priority.max deliver the record before those with a lower priority.
func WithPriority(priority int) SendOption {
	return func(o *outgoing) *Error { return o.setHeader("mq-priority", int64(priority)) }
}

// anyPartition lets the key choose.
const anyPartition = -1

const (
	// recordOverheadBytes is the memory of a buffered record besides its data.
	recordOverheadBytes = 400
	// recordEncodingBytes and headerEncodingBytes estimate the tags, lengths and timestamp that a request adds to the data.
	recordEncodingBytes = 24
	headerEncodingBytes = 8
)

type outgoing struct {
	record    *mqv1.Record
	partition int32
}

// newOutgoing copies the record, because it may be sent after the caller has reused its buffers. It also refuses text that
// protobuf cannot encode, which would fail the record's whole batch.
func newOutgoing(topic string, record Record, options []SendOption) (outgoing, *Error) {
	message := &mqv1.Record{Key: bytes.Clone(record.Key), Value: bytes.Clone(record.Value)}
	result := outgoing{record: message, partition: anyPartition}
	if !utf8.ValidString(topic) {
		return result, invalid("the topic %q is not UTF-8", topic)
	}

	if !record.Timestamp.IsZero() {
		message.Timestamp = timestamppb.New(record.Timestamp)
	}
	for _, header := range record.Headers {
		if !utf8.ValidString(header.Key) {
			return result, invalid("the header key %q is not UTF-8", header.Key)
		}
		message.Headers = append(message.Headers, &mqv1.Header{Key: header.Key, Value: bytes.Clone(header.Value)})
	}

	for _, option := range options {
		if err := option(&result); err != nil {
			return result, err
		}
	}
	return result, nil
}

// sizes estimates what the record takes in memory and in a request.
func (o *outgoing) sizes() (memoryBytes, wireBytes int64) {
	dataBytes := len(o.record.Key) + len(o.record.Value)
	for _, header := range o.record.Headers {
		dataBytes += len(header.Key) + len(header.Value)
	}
	encodingBytes := recordEncodingBytes + headerEncodingBytes*len(o.record.Headers)
	return int64(dataBytes + recordOverheadBytes), int64(dataBytes + encodingBytes)
}

func (o *outgoing) setHeader(key string, number int64) *Error {
	if number < 0 {
		return invalid("%s would be %d; expected 0 or more", key, number)
	}
	others := slices.DeleteFunc(o.record.Headers, func(header *mqv1.Header) bool { return header.Key == key })
	o.record.Headers = append(others, &mqv1.Header{Key: key, Value: strconv.AppendInt(nil, number, 10)})
	return nil
}

func receivedRecord(from *mqv1.TopicPartition, message *mqv1.Record) Record {
	return Record{
		Key:       message.Key,
		Value:     message.Value,
		Headers:   receivedHeaders(message.Headers),
		Timestamp: message.Timestamp.AsTime(),
		Position:  Position{Topic: from.Topic, Partition: int(from.Partition), Offset: message.Offset},
	}
}

func receivedHeaders(messages []*mqv1.Header) []Header {
	var headers []Header
	for _, header := range messages {
		headers = append(headers, Header{Key: header.Key, Value: header.Value})
	}
	return headers
}

// A Start says where reading begins. The zero value is [Earliest].
type Start struct{ spec *mqv1.OffsetSpec }

// Earliest begins at the oldest record.
func Earliest() Start { return Start{} }

// Latest begins with the records that are stored after the consumer or reader was opened.
func Latest() Start {
	return Start{&mqv1.OffsetSpec{Spec: &mqv1.OffsetSpec_Anchor{Anchor: mqv1.Anchor_ANCHOR_LATEST}}}
}

// AtOffset begins at an offset.
func AtOffset(offset int64) Start {
	return Start{&mqv1.OffsetSpec{Spec: &mqv1.OffsetSpec_Offset{Offset: offset}}}
}

// AtTime begins at the first record that was appended at or after a time.
func AtTime(at time.Time) Start {
	return Start{&mqv1.OffsetSpec{Spec: &mqv1.OffsetSpec_Time{Time: timestamppb.New(at)}}}
}

func (s Start) message() *mqv1.OffsetSpec {
	if s.spec == nil {
		return &mqv1.OffsetSpec{Spec: &mqv1.OffsetSpec_Anchor{Anchor: mqv1.Anchor_ANCHOR_EARLIEST}}
	}
	return s.spec
}

// milliseconds rounds up, because a broker takes 0 for its default.
func milliseconds(name string, duration time.Duration) (int32, *Error) {
	const longest = math.MaxInt32 * time.Millisecond
	if duration < 0 || duration > longest {
		return 0, invalid("%s is %v; expected 0 to %v", name, duration, longest)
	}
	return int32((duration + time.Millisecond - 1) / time.Millisecond), nil
}
