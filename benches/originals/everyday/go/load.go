// Writes keyed records of 1 KiB to a topic with franz-go, while a group reads them.
// Prints the records, their rate, and the p50 and p99 in ms from when one was due until it was read.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	valueBytes = 1024
	// So many records for each partition open the connections and join the group. They do not count.
	warmUpRecords = 10
	patience      = 120 * time.Second
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A load has one producer and one consumer. A record's key is the time at which it was due.
type load struct {
	ctx       context.Context
	origin    time.Time
	producer  *kgo.Client
	consumer  *kgo.Client
	value     []byte
	sent      int64
	received  atomic.Int64
	latencies []time.Duration
}

func newLoad(ctx context.Context, broker, topic string) *load {
	seeds := kgo.SeedBrokers(broker)
	refresh := kgo.MetadataMinAge(200 * time.Millisecond)
	producer, err := kgo.NewClient(seeds, refresh, kgo.DefaultProduceTopic(topic),
		kgo.ProducerLinger(5*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()))
	check(err)
	consumer, err := kgo.NewClient(seeds, refresh, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic),
		kgo.FetchMaxWait(500*time.Millisecond))
	check(err)

	value := make([]byte, valueBytes)
	_, err = rand.Read(value)
	check(err)
	return &load{ctx: ctx, origin: time.Now(), producer: producer, consumer: consumer, value: value}
}

func (l *load) send(due time.Time) {
	l.sent++
	key := binary.BigEndian.AppendUint64(nil, uint64(due.Sub(l.origin)))
	l.producer.Produce(l.ctx, &kgo.Record{Key: key, Value: l.value}, func(_ *kgo.Record, err error) { check(err) })
}

func (l *load) consume() {
	for l.ctx.Err() == nil {
		fetches := l.consumer.PollFetches(l.ctx)
		now := time.Since(l.origin)
		fetches.EachRecord(func(record *kgo.Record) {
			l.latencies = append(l.latencies, now-time.Duration(binary.BigEndian.Uint64(record.Key)))
			l.received.Add(1)
		})
	}
}

func (l *load) waitForConsumer() {
	for l.received.Load() < l.sent {
		check(l.ctx.Err())
		time.Sleep(time.Millisecond)
	}
}

// With a rate, records are due at even distances, whatever the broker does.
func (l *load) produce(rate int, length time.Duration) {
	begun := time.Now()
	for number := 0; ; number++ {
		due := time.Now()
		if rate > 0 {
			due = begun.Add(time.Duration(number) * time.Second / time.Duration(rate))
			time.Sleep(time.Until(due))
		}
		if due.Sub(begun) >= length {
			return
		}
		l.send(due)
	}
}

func main() {
	broker := flag.String("broker", "", "the address of a broker")
	topic := flag.String("topic", "", "a topic that its group has read to the end")
	rate := flag.Int("rate", 0, "records a second; 0: as fast as possible")
	length := flag.Duration("for", 6*time.Second, "for how long to produce")
	flag.Parse()
	if *broker == "" {
		log.Fatal("-broker is missing")
	}
	ctx, cancel := context.WithTimeout(context.Background(), *length+patience)
	defer cancel()

	l := newLoad(ctx, *broker, *topic)
	topics, err := kadm.NewClient(l.producer).ListTopics(ctx, *topic)
	check(err)
	check(topics.Error())
	go l.consume()
	for range warmUpRecords * len(topics[*topic].Partitions) {
		l.send(time.Now())
	}
	l.waitForConsumer()

	skipped, begun := l.sent, time.Now()
	l.produce(*rate, *length)
	l.waitForConsumer()
	seconds := time.Since(begun).Seconds()
	check(l.consumer.CommitUncommittedOffsets(ctx))
	l.consumer.LeaveGroup()
	if received := l.received.Load(); received != l.sent {
		log.Fatalf("%d records were sent, and %d read", l.sent, received)
	}

	measured := l.latencies[skipped:]
	slices.Sort(measured)
	ms := func(percent int) float64 { return measured[len(measured)*percent/100].Seconds() * 1000 }
	fmt.Println(l.sent, float64(len(measured))/seconds, ms(50), ms(99))
}
