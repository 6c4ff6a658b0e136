// Writes keyed records to a topic with franz-go, while groups read them.
// Prints the records, their rate, and the p50 and p99 in ms from when one was due until it was read.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// So many records for each partition or producer open the connections and join the groups. They do not count.
	warmUpRecords = 10
	// Of large records, fewer are sent, or the warm-up would outweigh the load.
	warmUpBytesMax = 16 << 20
	// Values repeat only after this many bytes, which is more than a batch holds.
	textBytes = 4 << 20
	patience  = 120 * time.Second
)

var (
	broker        = flag.String("broker", "", "the address of a broker")
	caFile        = flag.String("ca", "", "use TLS, and trust the certificate in this file")
	topic         = flag.String("topic", "", "a new topic, or one that its groups have read to the end")
	partitions    = flag.Int("partitions", 100, "of the topic")
	replicas      = flag.Int("replicas", 1, "of each partition")
	rate          = flag.Int("rate", 0, "records a second; 0: as fast as possible")
	length        = flag.Duration("for", 6*time.Second, "for how long to produce")
	valueBytes    = flag.Int("size", 1024, "of a value, in bytes")
	headerCount   = flag.Int("headers", 0, "of each record")
	codec         = flag.String("codec", "none", "none, gzip, snappy, lz4 or zstd")
	linger        = flag.Duration("linger", 5*time.Millisecond, "how long a producer collects records")
	transaction   = flag.Duration("transaction", 0, "the length of a transaction; 0: no transactions")
	producerCount = flag.Int("producers", 1, "clients that share the rate")
	groupCount    = flag.Int("groups", 1, "each reads all records")
	fetchMin      = flag.Int("fetch-min", 1, "fetch.min.bytes")
	fetchMax      = flag.Int("fetch-max", 50<<20, "fetch.max.bytes")
)

var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(*broker), kgo.MetadataMinAge(200*time.Millisecond))
	if *caFile != "" {
		certificate, err := os.ReadFile(*caFile)
		check(err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(certificate)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	return client
}

func newProducer(name string) *kgo.Client {
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(*topic), kgo.ProducerLinger(*linger), kgo.ProducerBatchCompression(codecs[*codec]),
	}
	if *transaction == 0 {
		return connect(options...)
	}
	producer := connect(append(options, kgo.TransactionalID(name))...)
	check(producer.BeginTransaction())
	return producer
}

// The values are pieces of JSON events, which compress about threefold.
func newValues() [][]byte {
	var text []byte
	for len(text) < textBytes+*valueBytes {
		text = fmt.Appendf(text, `{"user":%d,"event":"page_view","path":"/items/%x","ms":%d}`,
			rand.Intn(1e6), rand.Int31(), rand.Intn(900))
	}
	return slices.Collect(slices.Chunk(text, *valueBytes))[:len(text) / *valueBytes]
}

// A group has one member, which notes the latency of each record.
type group struct {
	consumer  *kgo.Client
	received  atomic.Int64
	latencies []time.Duration
}

func newGroup(name string) *group {
	isolation := kgo.ReadUncommitted()
	if *transaction > 0 {
		isolation = kgo.ReadCommitted()
	}
	return &group{consumer: connect(kgo.ConsumeTopics(*topic), kgo.ConsumerGroup(name),
		kgo.FetchIsolationLevel(isolation), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.FetchMinBytes(int32(*fetchMin)), kgo.FetchMaxBytes(int32(*fetchMax)))}
}

func (g *group) consume(ctx context.Context, origin time.Time) {
	for ctx.Err() == nil {
		fetches := g.consumer.PollFetches(ctx)
		now := time.Since(origin)
		fetches.EachRecord(func(record *kgo.Record) {
			g.latencies = append(g.latencies, now-time.Duration(binary.BigEndian.Uint64(record.Key)))
			g.received.Add(1)
		})
	}
}

// A load has producers, which take turns, and groups. A record's key is the time at which it was due.
type load struct {
	ctx         context.Context
	origin      time.Time
	committedAt time.Time
	producers   []*kgo.Client
	groups      []*group
	values      [][]byte
	headers     []kgo.RecordHeader
	sent        int
}

func newLoad(ctx context.Context) *load {
	l := &load{ctx: ctx, origin: time.Now(), values: newValues()}
	for number := range *headerCount {
		l.headers = append(l.headers, kgo.RecordHeader{Key: fmt.Sprint("header-", number), Value: []byte("0123456789abcdef")})
	}
	for number := range *producerCount {
		l.producers = append(l.producers, newProducer(fmt.Sprint(*topic, number)))
	}

	_, err := kadm.NewClient(l.producers[0]).CreateTopic(ctx, int32(*partitions), int16(*replicas), nil, *topic)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		check(err)
	}
	for number := range *groupCount {
		l.groups = append(l.groups, newGroup(fmt.Sprint(*topic, number)))
		go l.groups[number].consume(ctx, l.origin)
	}
	return l
}

func (l *load) send(due time.Time) {
	l.sent++
	key := binary.BigEndian.AppendUint64(nil, uint64(due.Sub(l.origin)))
	record := &kgo.Record{Key: key, Value: l.values[l.sent%len(l.values)], Headers: l.headers}
	l.producers[l.sent%len(l.producers)].Produce(l.ctx, record, func(_ *kgo.Record, err error) { check(err) })
}

func (l *load) commit() {
	l.committedAt = time.Now()
	for _, producer := range l.producers {
		check(producer.Flush(l.ctx))
		check(producer.EndTransaction(l.ctx, kgo.TryCommit))
		check(producer.BeginTransaction())
	}
}

func (l *load) waitForGroups() {
	if *transaction > 0 {
		l.commit()
	}
	for _, g := range l.groups {
		for g.received.Load() < int64(l.sent) {
			check(l.ctx.Err())
			time.Sleep(time.Millisecond)
		}
	}
}

// With a rate, records are due at even distances, whatever the broker does.
func (l *load) produce() {
	begun := time.Now()
	for number := 0; ; number++ {
		due := time.Now()
		if *rate > 0 {
			due = begun.Add(time.Duration(number) * time.Second / time.Duration(*rate))
			time.Sleep(time.Until(due))
		}
		if due.Sub(begun) >= *length {
			return
		}
		if *transaction > 0 && due.Sub(l.committedAt) >= *transaction {
			l.commit()
		}
		l.send(due)
	}
}

func main() {
	flag.Parse()
	if _, isKnown := codecs[*codec]; !isKnown || *broker == "" {
		log.Fatal("-broker is missing, or -codec is unknown")
	}
	ctx, cancel := context.WithTimeout(context.Background(), *length+patience)
	defer cancel()

	l := newLoad(ctx)
	for range min(warmUpRecords*max(*partitions, *producerCount), warmUpBytesMax / *valueBytes) {
		l.send(time.Now())
	}
	l.waitForGroups()

	skipped, begun := l.sent, time.Now()
	l.produce()
	l.waitForGroups()
	seconds := time.Since(begun).Seconds()

	var measured []time.Duration
	for _, g := range l.groups {
		check(g.consumer.CommitUncommittedOffsets(ctx))
		g.consumer.LeaveGroup()
		if received := g.received.Load(); received != int64(l.sent) {
			log.Fatalf("%d records were sent, and %d read", l.sent, received)
		}
		measured = append(measured, g.latencies[skipped:]...)
	}
	slices.Sort(measured)
	ms := func(percent int) float64 { return measured[len(measured)*percent/100].Seconds() * 1000 }
	fmt.Println(l.sent, float64(l.sent-skipped)/seconds, ms(50), ms(99))
}
