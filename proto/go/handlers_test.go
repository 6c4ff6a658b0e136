package mq_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"mq"
	"mq/mqtest"
	mqv1 "mq/v1"
)

type tenantKey struct{}

var (
	workConfig     = mq.WorkConfig{Group: "g", Topics: []string{"in"}}
	consumerConfig = mq.ConsumerConfig{Group: "g", Topics: []string{"in"}}
)

// startWith returns a client of a broker whose topic "in" has these values, and a context that limits the test.
func startWith(t *testing.T, config mq.Config, values ...string) (*mq.Client, context.Context, context.CancelFunc) {
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(stop)
	config.Brokers = []string{mqtest.Start(t, nil).Address}
	client, err := mq.NewClient(config)
	require(t, err)
	t.Cleanup(func() { require(t, client.Close()) })

	for _, topic := range []string{"in", "out"} {
		require(t, client.CreateTopic(ctx, topic, mq.TopicConfig{Partitions: 1}))
	}
	for _, value := range values {
		_, err := client.Send(ctx, "in", mq.Record{Value: []byte(value)})
		require(t, err)
	}
	return client, ctx, stop
}

func TestHandlersThatEndTheirGoroutinesBlockNothing(t *testing.T) {
	client, ctx, _ := startWith(t, mq.Config{}, "a")
	err := client.Work(ctx, workConfig, func(context.Context, mq.Job) error {
		runtime.Goexit()
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "Goexit") {
		t.Errorf("Work returns %v", err)
	}

	consumer, err := client.NewConsumer(ctx, consumerConfig)
	require(t, err)
	inOtherGoroutine(func() {
		_ = consumer.Run(ctx, func(context.Context, mq.Record) error {
			runtime.Goexit()
			return nil
		})
	})
	require(t, consumer.Close())
}

func TestAJobsContextHasTheValuesOfWorkAndEndsWithItsHoldTime(t *testing.T) {
	client, ctx, stop := startWith(t, mq.Config{}, "a")
	hasRun := false
	require(t, client.Work(context.WithValue(ctx, tenantKey{}, "shop"), workConfig, func(ctx context.Context, job mq.Job) error {
		stop()
		hasRun = true
		derived, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_ = job.Extend(derived, time.Millisecond) // the job may time out before the confirmation

		<-derived.Done()
		expectError(t, context.Cause(derived), mq.ErrJobTimedOut)
		expectError(t, ctx.Err(), context.DeadlineExceeded)
		expectError(t, job.Extend(ctx, time.Minute), mq.ErrLockLost)
		if tenant := derived.Value(tenantKey{}); tenant != "shop" {
			t.Errorf("the tenant is %v", tenant)
		}
		return nil
	}))
	if !hasRun {
		t.Error("no job has run")
	}
}

// The handler has seen later records by the time that a send fails, and must see them again after the retry.
func TestTheErrorHandlerDecidesAboutAFailedSend(t *testing.T) {
	client, ctx, stop := startWith(t, mq.Config{}, "a", "b", "c")
	config := consumerConfig
	config.MaxRecords = 3
	config.OnError = func(_ context.Context, record mq.Record, err error, failuresCount int) mq.Recovery {
		expectError(t, err, mq.ErrUnknownTopic)
		if failuresCount == 1 {
			return mq.RetryRecord(0)
		}
		return mq.DeadLetterRecord("out")
	}
	consumer, err := client.NewConsumer(ctx, config)
	require(t, err)

	seen := ""
	require(t, consumer.Run(ctx, func(ctx context.Context, record mq.Record) error {
		seen += string(record.Value)
		if record.Offset == 1 {
			client.SendAsync(ctx, "missing", record)
		} else if strings.Count(seen, "b") == 2 {
			stop()
		}
		return nil
	}))
	if seen != "abcbc" && seen != "abbc" {
		t.Fatalf("the handler has seen %s", seen)
	}

	reader, err := client.NewReader(t.Context(), "out", 0, mq.Earliest())
	require(t, err)
	letter, err := reader.Next(t.Context())
	require(t, err)
	if origin := string(letter.Header("mq-dead-origin")); origin != "in/0@1" {
		t.Errorf("the dead letter is from %s", origin)
	}
	expectError(t, client.Process(t.Context(), config, nil), mq.ErrInvalidRequest)
}

func TestTheSendHookSeesEachKindOfSendAndItsOutcome(t *testing.T) {
	var mu sync.Mutex
	var offsets []int64
	hook := func(_ context.Context, _ string, record *mq.Record) func(mq.Position, error) {
		record.Headers[0].Value = []byte("changed")
		return func(position mq.Position, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				position.Offset = -1
			}
			offsets = append(offsets, position.Offset)
		}
	}
	client, ctx, stop := startWith(t, mq.Config{SendHook: hook})
	record := mq.Record{Headers: []mq.Header{{Key: "h", Value: []byte("original")}}}

	_, sendErr := client.Send(ctx, "in", record)
	_, onceErr := client.SendOnce(ctx, "k", "in", record)
	_, atomicErr := client.SendAtomic(ctx, mq.Atomic{Writes: []mq.Write{{Topic: "in", Record: record}}})
	require(t, errors.Join(sendErr, onceErr, atomicErr))
	client.SendAsync(ctx, "missing", record)
	expectError(t, client.Flush(ctx), mq.ErrUnknownTopic)
	require(t, client.Process(ctx, consumerConfig, func(_ context.Context, records []mq.Record) ([]mq.Write, error) {
		stop()
		if stored := string(records[0].Header("h")); stored != "changed" {
			t.Errorf("the stored header is %s", stored)
		}
		return []mq.Write{{Topic: "out", Record: record}}, nil
	}))

	if !slices.Equal(offsets, []int64{0, 1, 2, -1, 0}) || string(record.Header("h")) != "original" {
		t.Errorf("the hook has seen %v, and the caller's record is %v", offsets, record)
	}
}

func TestTheCallersContextDoesNotChangeTheLogin(t *testing.T) {
	const password = "a long password"
	address := mqtest.Start(t, map[string]string{"security.initial_password": password}).Address
	client, err := mq.NewClient(mq.Config{Brokers: []string{address}, User: "admin", Password: password})
	require(t, err)
	defer client.Close()

	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer wrong")
	require(t, client.CreateTopic(ctx, "t", mq.TopicConfig{}))
	_, err = client.NewReader(ctx, "t", 0, mq.Earliest())
	require(t, err)
	_, err = mqv1.NewAdminServiceClient(client.Conn()).ListTopics(ctx, &mqv1.ListTopicsRequest{})
	require(t, err)
}
