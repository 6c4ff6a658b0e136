package mq_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"mq"
	"mq/mqtest"
	mqv1 "mq/v1"
)

// The conformance suite tests the behaviour that all libraries share. These tests cover what is particular to Go.

func require(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestGoroutinesShareAClientThroughARestart(t *testing.T) {
	const sendersCount, sendsCount = 32, 20
	broker := mqtest.Start(t, nil)
	client := broker.Client()
	require(t, client.CreateTopic(t.Context(), "jobs", mq.TopicConfig{Partitions: 4}))

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var seen sync.Map
	var seenCount atomic.Int32
	handler := func(_ context.Context, job mq.Job) error {
		if _, isRepeat := seen.LoadOrStore(string(job.Value), true); isRepeat {
			t.Errorf("%s has run twice", job.Value)
		} else if seenCount.Add(1) == sendersCount*sendsCount {
			stop()
		}
		return nil
	}

	var running sync.WaitGroup
	running.Go(func() {
		if err := client.Work(ctx, mq.WorkConfig{Group: "g", Topics: []string{"jobs"}, Concurrency: 8}, handler); err != nil {
			t.Error(err)
		}
	})
	for sender := range sendersCount {
		running.Go(func() {
			for number := range sendsCount {
				if _, err := client.Send(t.Context(), "jobs", mq.Record{Value: fmt.Append(nil, sender, "-", number)}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	broker.Restart()
	running.Wait()
	if seenCount.Load() != sendersCount*sendsCount {
		t.Errorf("%d jobs have run", seenCount.Load())
	}

	topics, err := mqv1.NewAdminServiceClient(client.Conn()).ListTopics(t.Context(), &mqv1.ListTopicsRequest{})
	if err != nil || len(topics.Topics) != 1 {
		t.Errorf("the stubs list %v, %v", topics, err)
	}
}

func TestErrorsMatchTheirReasonsAndContexts(t *testing.T) {
	unreachable, err := mq.NewClient(mq.Config{Brokers: []string{"127.0.0.1:1"}, Timeout: time.Second})
	require(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()

	if _, err := unreachable.SendOnce(ctx, "k", "t", mq.Record{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a call past its deadline returns %v", err)
	}
	if _, err := unreachable.SendOnce(t.Context(), "k", "t", mq.Record{}); err == nil || errors.Is(err, mq.ErrOutcomeUnknown) {
		t.Errorf("a call that never had a connection returns %v", err)
	}
	badHeader := mq.Record{Headers: []mq.Header{{Key: "\xff"}}}
	if _, err := unreachable.Send(t.Context(), "t", badHeader); !errors.Is(err, mq.ErrInvalidRequest) {
		t.Errorf("a header that cannot be encoded returns %v", err)
	}

	unreachable.SendAsync(t.Context(), "t", mq.Record{})
	if err := unreachable.Close(); !errors.Is(err, mq.ErrClosed) {
		t.Errorf("closing with an undelivered record returns %v", err)
	}
	if _, err := unreachable.Send(t.Context(), "t", mq.Record{}); !errors.Is(err, mq.ErrClosed) {
		t.Errorf("a closed client returns %v", err)
	}
}

func TestAWrongConfigIsRefused(t *testing.T) {
	for _, config := range []mq.Config{
		{Brokers: []string{""}},
		{Brokers: []string{"https://mq"}},
		{Brokers: []string{"mq:99999"}},
		{Password: "without a user"},
		{DeliveryTimeout: time.Hour},
	} {
		if _, err := mq.NewClient(config); !errors.Is(err, mq.ErrInvalidRequest) {
			t.Errorf("%+v returns %v", config, err)
		}
	}
}
