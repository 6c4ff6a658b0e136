// Growth sends jobs at a fixed rate to queues of a given shape. benches/python/growth.py runs it.
//
// The program builds up the delayed jobs and the dead letters, prints "started", and then one line of JSON when the jobs that it
// has sent since are finished.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"mq"
)

const (
	// jobsPerSecond leaves the broker idle time. A busy one would hide a higher cost by forming larger batches.
	jobsPerSecond     = 500
	workerConcurrency = 8
	drainTimeout      = time.Minute
	// settleTime lets the brokers park the delayed jobs and finish their checkpoints before the measurement.
	settleTime = 2 * time.Second
	rejected   = "reject"
)

var (
	ctx             = context.Background()
	length          = flag.Duration("for", 3*time.Second, "how long jobs are sent")
	workersCount    = flag.Int("workers", 1, "each worker consumes all queues")
	partitionsCount = flag.Int("partitions", 1, "of each topic")
	queuesCount     = flag.Int("queues", 1, "each queue has a topic of its own")
	keysCount       = flag.Int("keys", 1, "the queues have key order")
	delayedCount    = flag.Int("delayed", 0, "jobs that are due in a day or two")
	deadCount       = flag.Int("dead", 0, "dead letters, each with a reason of its own")
)

type load struct {
	client       *mq.Client
	topics       []string
	sentCount    int64
	handledCount atomic.Int64
}

func main() {
	flag.Parse()
	l := &load{client: connect()}
	for number := range *queuesCount {
		topic := fmt.Sprint("t", number)
		check(l.client.CreateTopic(ctx, topic, mq.TopicConfig{Partitions: int32(*partitionsCount)}))
		check(l.client.CreateQueue(ctx, "w", topic, map[string]string{"key.order": "true"}))
		l.topics = append(l.topics, topic)
	}
	for range *workersCount {
		config := mq.WorkConfig{Group: "w", Topics: l.topics, Concurrency: workerConcurrency}
		go func() { check(connect().Work(ctx, config, l.handle)) }()
	}

	for range *delayedCount {
		l.send(mq.Record{}, mq.WithDelay(24*time.Hour+rand.N(24*time.Hour)))
	}
	for range *deadCount {
		l.sentCount++
		l.send(mq.Record{Value: []byte(rejected)})
	}
	l.drain()
	time.Sleep(settleTime)
	fmt.Println("started")

	before := l.sentCount
	value := make([]byte, 200)
	for began := time.Now(); time.Since(began) < *length; time.Sleep(time.Millisecond) {
		for ; l.sentCount-before < int64(time.Since(began).Seconds()*jobsPerSecond); l.sentCount++ {
			l.send(mq.Record{Key: []byte(strconv.Itoa(rand.N(*keysCount))), Value: value})
		}
	}
	l.drain()
	fmt.Printf(`{"jobs": %d}`+"\n", l.sentCount-before)
}

func (l *load) handle(_ context.Context, job mq.Job) error {
	l.handledCount.Add(1)
	if string(job.Value) == rejected {
		return mq.Reject(fmt.Errorf("the job at offset %d is invalid", job.Offset))
	}
	return nil
}

func (l *load) send(record mq.Record, options ...mq.SendOption) {
	l.client.SendAsync(ctx, l.topics[rand.N(len(l.topics))], record, options...)
}

func (l *load) drain() {
	check(l.client.Flush(ctx))
	for began := time.Now(); l.handledCount.Load() < l.sentCount; time.Sleep(time.Millisecond) {
		if time.Since(began) > drainTimeout {
			check(errors.New("the workers have not received all jobs"))
		}
	}
}

func connect() *mq.Client {
	client, err := mq.NewClient(mq.Config{})
	check(err)
	return client
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
