package mq_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"

	"mq"
)

// refusedRecord fails in the client, so these tests need no broker.
var refusedRecord = mq.Record{Headers: []mq.Header{{Key: "\xff"}}}

func offlineClient(t *testing.T) *mq.Client {
	client, err := mq.NewClient(mq.Config{Brokers: []string{"127.0.0.1:1"}, Logger: slog.New(slog.DiscardHandler)})
	require(t, err)
	return client
}

func inOtherGoroutine(f func()) {
	var running sync.WaitGroup
	running.Go(f)
	running.Wait()
}

func expectError(t *testing.T, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Errorf("the error is %v; expected %v", err, expected)
	}
}

func TestAnotherFlushWithTheSameContextDoesNotHideAFailure(t *testing.T) {
	client := offlineClient(t)
	client.SendAsync(context.Background(), "t", refusedRecord)
	inOtherGoroutine(func() { _ = client.Flush(context.Background()) })

	expectError(t, client.Flush(context.Background()), mq.ErrInvalidRequest)
	require(t, client.Flush(context.Background()))
	require(t, client.Close())
}

func TestFlushAnswersOnceForHelperGoroutines(t *testing.T) {
	client := offlineClient(t)
	inOtherGoroutine(func() {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		client.SendAsync(ctx, "t", refusedRecord)
	})
	expectError(t, client.Flush(t.Context()), mq.ErrInvalidRequest)

	_, _ = client.SendAsync(t.Context(), "t", refusedRecord).Wait(t.Context())
	inOtherGoroutine(func() { client.SendAsync(t.Context(), "t", refusedRecord) })
	expectError(t, client.Flush(t.Context()), mq.ErrInvalidRequest)
	require(t, client.Close())
}

// Each topic is a failure of its own, and there are more than the client keeps apart.
func TestCloseReportsExactlyTheFailuresThatNobodyHasWaitedFor(t *testing.T) {
	for _, count := range []int{2, 40_000} {
		for ignoredCount, expected := range []error{nil, mq.ErrInvalidRequest} {
			client := offlineClient(t)
			var sends []*mq.Pending
			for number := range count {
				sends = append(sends, client.SendAsync(t.Context(), string(rune(number)), refusedRecord))
			}

			for index, send := range sends {
				if index != 1 || ignoredCount == 0 {
					_, _ = send.Wait(t.Context())
				}
			}
			expectError(t, client.Close(), expected)
		}
	}
}
