// The checks of ../README.md for franz-go.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const name, timeMs = "franz-go", 1_700_000_000_000

var (
	ctx   context.Context // ends with the time of the present check
	admin = kadm.NewClient(connect())
)

func main() {
	names := strings.Fields("records codecs times group admin errors login")
	for i, check := range []func(){records, codecs, times, group, administer, refusals, login} {
		var cancel func()
		ctx, cancel = context.WithTimeout(context.Background(), 25*time.Second)
		result := make(chan string, 1)
		go func() {
			defer func() { result <- fmt.Sprint("FAILED: ", recover()) }()
			check()
			result <- "ok"
		}()
		select {
		case text := <-result:
			fmt.Println(name, names[i], text)
		case <-time.After(30 * time.Second):
			fmt.Println(name, names[i], "FAILED: no end after 30 s")
		}
		cancel()
	}
}

func must[T any](value T, err error) T {
	is(err, nil)
	return value
}

func is(got, expected error) {
	if !errors.Is(got, expected) {
		panic(fmt.Sprintf("expected the error %v, got %v", expected, got))
	}
}

func equal(got any, expected string) {
	if fmt.Sprint(got) != expected {
		panic(fmt.Sprintf("expected %s, got %v", expected, got))
	}
}

func eventually(get func() any, expected string) {
	got := get()
	for deadline := time.Now().Add(20 * time.Second); fmt.Sprint(got) != expected && time.Now().Before(deadline); got = get() {
		time.Sleep(100 * time.Millisecond)
	}
	equal(got, expected)
}

func connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Getenv("BROKERS"), ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.FetchMaxWait(100 * time.Millisecond),
	}, options...)...))
}

func send(topic string, records []*kgo.Record, options ...kgo.Opt) error {
	client := connect(append(options, kgo.DefaultProduceTopic(topic))...)
	defer client.Close()
	return client.ProduceSync(ctx, records...).FirstErr()
}

func values(partition int32, texts ...string) (records []*kgo.Record) {
	for _, text := range texts {
		records = append(records, &kgo.Record{Partition: partition, Value: []byte(text), Timestamp: time.UnixMilli(timeMs)})
	}
	return records
}

func read(topic string, offset int64, count int) (lines []string, err error) {
	start := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}
	client := connect(kgo.ConsumePartitions(start), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	defer client.Close()
	show := func(bytes []byte) string {
		if bytes == nil {
			return "null"
		}
		return string(bytes)
	}
	for len(lines) < count && err == nil {
		fetches := client.PollFetches(ctx)
		err = fetches.Err()
		for _, r := range fetches.Records() {
			lines = append(lines, fmt.Sprintf("%d %s %s %d %s", r.Offset, show(r.Key), show(r.Value), r.Timestamp.UnixMilli()-timeMs, r.Headers))
		}
	}
	return lines, err
}

// A member of a group.
type member struct {
	*kgo.Client
	held sync.Map
}

func join(topic, group string) *member {
	m := &member{}
	hold := func(isHeld bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			for _, partition := range partitions[topic] {
				m.held.Store(partition, isHeld)
			}
		}
	}
	m.Client = connect(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(300*time.Millisecond), kgo.OnPartitionsAssigned(hold(true)), kgo.OnPartitionsRevoked(hold(false)))
	return m
}

func (m *member) partitions() []int32 {
	return slices.DeleteFunc([]int32{0, 1}, func(partition int32) bool {
		isHeld, _ := m.held.Load(partition)
		return isHeld != true
	})
}

// Reads at least this many records, and commits them.
func (m *member) take(count int) (read []string) {
	for len(read) < count {
		fetches := m.PollFetches(ctx)
		is(fetches.Err(), nil)
		fetches.EachRecord(func(r *kgo.Record) { read = append(read, fmt.Sprint(r.Partition, "@", r.Offset)) })
	}
	is(m.CommitUncommittedOffsets(ctx), nil)
	return slices.Sorted(slices.Values(read))
}

func records() {
	headers := []kgo.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "h", Value: []byte("2")}}
	is(send(name+"-records", []*kgo.Record{
		{Key: []byte("a"), Value: []byte("one"), Headers: headers, Timestamp: time.UnixMilli(timeMs)},
		{Key: []byte("a"), Timestamp: time.UnixMilli(timeMs + 1000)},
		{Value: []byte("three"), Timestamp: time.UnixMilli(timeMs + 2000)},
	}, kgo.AllowAutoTopicCreation()), nil)
	equal(must(read(name+"-records", 0, 3)), "[0 a one 0 [{h 1} {h 2}] 1 a null 1000 [] 2 null three 2000 []]")
	equal(must(read(name+"-records", 2, 1)), "[2 null three 2000 []]")
}

func codecs() {
	var expected []string
	for i, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		value := strings.Repeat([]string{"gzip", "snappy", "lz4", "zstd"}[i], 200)
		is(send(name+"-codecs", values(0, value), kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(codec)), nil)
		expected = append(expected, fmt.Sprintf("%d null %s 0 []", i, value))
	}
	equal(must(read(name+"-codecs", 0, 4)), fmt.Sprint(expected))
}

func times() {
	// After the last record, kadm gives the end.
	for ms, expected := range map[int64]string{500: "1", 2001: "3"} {
		found := must(admin.ListOffsetsAfterMilli(ctx, timeMs+ms, name+"-records"))[name+"-records"][0]
		equal(must(found.Offset, found.Err), expected)
	}
	equal(must(admin.ListMaxTimestampOffsets(ctx, name+"-records"))[name+"-records"][0].Offset, "2")
}

func group() {
	const topic = name + "-group"
	must(admin.CreateTopic(ctx, 2, 3, nil, topic))
	first, second := join(topic, name), join(topic, name)
	eventually(func() any {
		return slices.SortedFunc(slices.Values([][]int32{first.partitions(), second.partitions()}), slices.Compare)
	}, "[[0] [1]]")
	for _, m := range []*member{first, second} {
		partition := m.partitions()[0]
		is(send(topic, values(partition, "early", "early", "early")), nil)
		equal(m.take(3), fmt.Sprintf("[%d@0 %[1]d@1 %[1]d@2]", partition))
	}
	first.Close()
	second.Close()
	is(send(topic, append(values(0, "late"), values(1, "late")...)), nil)
	successor := join(topic, name)
	defer successor.Close()
	equal(successor.take(2), "[0@3 1@3]")
}

func administer() {
	const topic = name + "-admin"
	describe := func() any {
		configs := must(admin.DescribeTopicConfigs(ctx, topic))[0].Configs
		retention := slices.IndexFunc(configs, func(config kadm.Config) bool { return config.Key == "retention.ms" })
		return fmt.Sprint(len(must(admin.ListTopics(ctx, topic))[topic].Partitions), " ", configs[retention].MaybeValue())
	}
	must(admin.CreateTopic(ctx, 2, 3, map[string]*string{"retention.ms": new("3600000")}, topic))
	_, err := admin.CreateTopic(ctx, 2, 3, nil, topic)
	is(err, kerr.TopicAlreadyExists)
	m := join(topic, topic)
	eventually(func() any { return m.partitions() }, "[0 1]")
	described := must(admin.DescribeGroups(ctx, topic))[topic]
	equal([]any{described.State, len(described.Members), must(admin.ListGroups(ctx))[topic].State}, "[Stable 1 Stable]")
	m.Close()
	eventually(describe, "2 3600000")
	is(must(admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("7200000")}}, topic))[0].Err, nil)
	is(must(admin.UpdatePartitions(ctx, 3, topic)).Error(), nil)
	eventually(describe, "3 7200000")
	must(admin.DeleteTopic(ctx, topic))
	eventually(func() any { return must(admin.ListTopics(ctx, topic))[topic].Err }, kerr.UnknownTopicOrPartition.Error())
}

func refusals() {
	is(send("missing", values(0, "lost"), kgo.UnknownTopicRetries(0)), kerr.UnknownTopicOrPartition)
	_, err := read(name+"-records", 99, 1)
	is(err, kerr.OffsetOutOfRange)
	is(send(name+"-records", values(0, strings.Repeat("x", 2_000_000)), kgo.ProducerBatchMaxBytes(4_000_000)), kerr.MessageTooLarge)
}

func login() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CERTS") + "/ca.crt")))
	as := func(mechanism sasl.Mechanism) []kgo.Opt {
		return []kgo.Opt{kgo.SeedBrokers(os.Getenv("SECURED_BROKER")), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(mechanism)}
	}
	user := scram.Auth{User: name, Pass: os.Getenv("PASSWORD")}
	for _, mechanism := range []sasl.Mechanism{user.AsSha256Mechanism(), user.AsSha512Mechanism(), plain.Auth{User: name, Pass: user.Pass}.AsMechanism()} {
		is(send("allowed", values(0, name), as(mechanism)...), nil)
	}
	is(send("forbidden", values(0, name), as(user.AsSha256Mechanism())...), kerr.TopicAuthorizationFailed)
	is(connect(as(scram.Auth{User: name, Pass: "wrong"}.AsSha256Mechanism())...).Ping(ctx), kerr.SaslAuthenticationFailed)
}
