// Features times one feature of mq's Go library: features -for 2s FEATURE. benches/python/features.py runs it.
//
// Callers each send a record and wait, as request handlers do, while workers or a consumer receive. The program prints
// "started" after a warm-up, and then one line of JSON. The rate counts the records that were received, until all have been.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"mq"
)

const (
	workersCount      = 8
	workerConcurrency = 64
	warmUpSendsCount  = 20
	warmUpTimeout     = 20 * time.Second
	manyKeysCount     = 100_000
	resultBytes       = 16
)

var ctx = context.Background()

// A feature describes a load. Zero values stand for those of the load "plain".
type feature struct {
	callersCount    int
	valueBytes      int
	partitionsCount int32
	// start starts the receivers, and sets load.send if the feature does not send plain records.
	start func(*load)
}

var features = map[string]feature{
	"plain":             {start: plain},
	"partitions-48":     {start: manyPartitions, partitionsCount: 48},
	"key-order":         {start: keyed(manyKeysCount, "key.order", "true")},
	"key-order-64-keys": {start: keyed(64, "key.order", "true")},
	"key-fair":          {start: keyed(manyKeysCount, "key.fair", "true")},
	"rate-limit":        {start: rateLimit},
	"priority":          {start: priority},
	"delay":             {start: delay},
	"retry":             {start: retry},
	"fan-out-20":        {start: fanOut},
	"idempotency-key":   {start: idempotencyKey},
	"atomic-2-topics":   {start: atomicCall},
	"pipeline":          {start: pipeline},
	"group":             {start: group},
	"exactly-once":      {start: exactlyOnce},
	"64-kib":            {start: plain, callersCount: 64, valueBytes: 64 << 10},
	"one-caller":        {start: plain, callersCount: 1},
	"one-caller-once":   {start: idempotencyKey, callersCount: 1},
	"round-trip":        {start: roundTrip, callersCount: 1},
	"named":             {start: named},
	"call":              {start: call, callersCount: 1},
}

// A load is one run of a feature.
type load struct {
	client *mq.Client
	topic  string
	value  []byte
	// send sends the record with this number, and waits.
	send func(number int64)
	// copiesCount is how often each record is received.
	copiesCount int64
	// maxDelay is the longest that a record is held back on purpose. The rate does not count that time.
	maxDelay time.Duration

	sentCount, receivedCount atomic.Int64
}

func main() {
	length := flag.Duration("for", 3*time.Second, "how long the callers send")
	flag.Parse()
	chosen, isKnown := features[flag.Arg(0)]
	if !isKnown {
		log.Fatalf("there is no feature %q", flag.Arg(0))
	}

	l := &load{client: connect(), topic: fmt.Sprint("t", time.Now().UnixNano()), copiesCount: 1}
	l.value = make([]byte, cmp.Or(chosen.valueBytes, 200))
	for index := range l.value {
		l.value[index] = byte(rand.Int())
	}
	l.send = func(int64) { l.sendWith(nil) }
	l.createTopic(l.topic, cmp.Or(chosen.partitionsCount, 1))

	chosen.start(l)
	l.measure(cmp.Or(chosen.callersCount, 256), *length)
}

func (l *load) measure(callersCount int, length time.Duration) {
	for range warmUpSendsCount {
		l.send(l.sentCount.Add(1))
	}
	l.drain(warmUpTimeout)
	fmt.Println("started")

	began := time.Now()
	receivedBefore := l.receivedCount.Load()
	var callers sync.WaitGroup
	for range callersCount {
		callers.Go(func() {
			for time.Since(began) < length {
				l.send(l.sentCount.Add(1))
			}
		})
	}
	callers.Wait()
	l.drain(length + l.maxDelay)

	jobsCount := l.receivedCount.Load() - receivedBefore
	rate := float64(jobsCount) / (time.Since(began) - l.maxDelay).Seconds()
	fmt.Printf(`{"jobs": %d, "rate": %.0f, "left": %d}`+"\n", jobsCount, rate, l.leftCount())
}

func (l *load) leftCount() int64 { return l.copiesCount*l.sentCount.Load() - l.receivedCount.Load() }

func (l *load) drain(timeout time.Duration) {
	for began := time.Now(); l.leftCount() > 0 && time.Since(began) < timeout; {
		time.Sleep(time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect() *mq.Client { return must(mq.NewClient(mq.Config{})) }

func (l *load) createTopic(name string, partitionsCount int32) {
	check(l.client.CreateTopic(ctx, name, mq.TopicConfig{Partitions: partitionsCount}))
}

func (l *load) createSecondTopic() string {
	l.createTopic(l.topic+"b", 1)
	return l.topic + "b"
}

func (l *load) sendWith(key []byte, options ...mq.SendOption) {
	must(l.client.Send(ctx, l.topic, mq.Record{Key: key, Value: l.value}, options...))
}

func (l *load) useKeys(keysCount int64) {
	l.send = func(number int64) { l.sendWith(strconv.AppendInt(nil, number%keysCount, 10)) }
}

// A handler gets the client of its worker.
type handler func(ctx context.Context, own *mq.Client, job mq.Job) error

func (l *load) count(context.Context, *mq.Client, mq.Job) error {
	l.receivedCount.Add(1)
	return nil
}

// work creates a queue and starts its workers, each with its own connection.
func (l *load) work(topic, group string, count int, configs map[string]string, handle handler) {
	check(l.client.CreateQueue(ctx, group, topic, configs))
	config := mq.WorkConfig{Group: group, Topics: []string{topic}, Concurrency: workerConcurrency}
	for range count {
		own := connect()
		go func() {
			check(own.Work(ctx, config, func(ctx context.Context, job mq.Job) error { return handle(ctx, own, job) }))
		}()
	}
}

func plain(l *load) { l.work(l.topic, "w", workersCount, nil, l.count) }

func manyPartitions(l *load) {
	plain(l)
	l.useKeys(manyKeysCount)
}

func keyed(keysCount int64, config, value string) func(*load) {
	return func(l *load) {
		l.work(l.topic, "w", workersCount, map[string]string{config: value}, l.count)
		l.useKeys(keysCount)
	}
}

// rateLimit has a limit that is never reached, and so shows what the permits cost.
func rateLimit(l *load) {
	l.work(l.topic, "w", workersCount, map[string]string{"rate.max": "1000000/1s"}, l.count)
}

func priority(l *load) {
	l.work(l.topic, "w", workersCount, map[string]string{"priority.max": "9"}, l.count)
	l.send = func(number int64) { l.sendWith(nil, mq.WithPriority(int(number%10))) }
}

func delay(l *load) {
	plain(l)
	l.maxDelay = time.Second
	l.send = func(int64) { l.sendWith(nil, mq.WithDelay(rand.N(l.maxDelay))) }
}

// retry fails the first attempt of every tenth job.
func retry(l *load) {
	l.work(l.topic, "w", workersCount, nil, func(ctx context.Context, own *mq.Client, job mq.Job) error {
		if job.Attempt == 1 && job.Offset%10 == 0 {
			return mq.RetryAfter(10*time.Millisecond, errors.New("busy"))
		}
		return l.count(ctx, own, job)
	})
}

func fanOut(l *load) {
	l.copiesCount = 20
	for number := range l.copiesCount {
		l.work(l.topic, fmt.Sprint("w", number), 1, nil, l.count)
	}
}

func idempotencyKey(l *load) {
	plain(l)
	l.send = func(number int64) {
		must(l.client.SendOnce(ctx, fmt.Sprint(l.topic, number), l.topic, mq.Record{Value: l.value}))
	}
}

func atomicCall(l *load) {
	plain(l)
	other := l.createSecondTopic()
	l.send = func(int64) {
		record := mq.Record{Value: l.value}
		must(l.client.SendAtomic(ctx, mq.Atomic{Writes: []mq.Write{{Topic: l.topic, Record: record}, {Topic: other, Record: record}}}))
	}
}

// forward starts workers that send each job on to a second topic, whose name it returns.
func (l *load) forward() string {
	next := l.createSecondTopic()
	l.work(l.topic, "w", workersCount/2, nil, func(ctx context.Context, own *mq.Client, job mq.Job) error {
		_, err := own.Send(ctx, next, job.Record)
		return err
	})
	return next
}

func pipeline(l *load) { l.work(l.forward(), "w", workersCount/2, nil, l.count) }

// roundTrip makes the caller wait until its job has passed through both topics.
func roundTrip(l *load) {
	replies := make(chan struct{})
	l.work(l.forward(), "w", 1, nil, func(ctx context.Context, own *mq.Client, job mq.Job) error {
		replies <- struct{}{}
		return l.count(ctx, own, job)
	})
	l.send = func(int64) {
		l.sendWith(nil)
		<-replies
	}
}

// answer gives each job a small result.
func (l *load) answer(ctx context.Context, own *mq.Client, job mq.Job) error {
	job.SetResult(job.Value[:resultBytes])
	return l.count(ctx, own, job)
}

// named gives each job an ID, so that its outcome and result are kept.
func named(l *load) {
	l.work(l.topic, "w", workersCount, nil, l.answer)
	l.send = func(number int64) {
		must(l.client.Enqueue(ctx, l.topic, mq.Record{Value: l.value}, mq.WithID(strconv.FormatInt(number, 10))))
	}
}

// call makes the caller wait for its job's result. It has as many workers as the first topic of roundTrip.
func call(l *load) {
	l.work(l.topic, "w", workersCount/2, nil, l.answer)
	l.send = func(int64) {
		if result := must(l.client.Call(ctx, l.topic, mq.Record{Value: l.value})); len(result) != resultBytes {
			log.Fatalf("the result has %d bytes; expected %d", len(result), resultBytes)
		}
	}
}

func group(l *load) {
	consumer := must(connect().NewConsumer(ctx, mq.ConsumerConfig{Group: l.topic, Topics: []string{l.topic}}))
	go func() {
		check(consumer.Run(ctx, func(context.Context, mq.Record) error {
			l.receivedCount.Add(1)
			return nil
		}))
	}()
}

func exactlyOnce(l *load) {
	next := l.createSecondTopic()
	copyRecords := func(_ context.Context, records []mq.Record) ([]mq.Write, error) {
		var writes []mq.Write
		for _, record := range records {
			writes = append(writes, mq.Write{Topic: next, Record: record})
		}
		l.receivedCount.Add(int64(len(records)))
		return writes, nil
	}
	go func() {
		check(connect().Process(ctx, mq.ConsumerConfig{Group: l.topic, Topics: []string{l.topic}}, copyRecords))
	}()
}
