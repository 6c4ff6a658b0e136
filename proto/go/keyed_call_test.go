package mq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mqv1 "mq/v1"
)

// holdRequests keeps requests from being received until the function that it returns is called.
func holdRequests(cluster *mockCluster) (release func()) {
	released := make(chan struct{})
	cluster.locked(func() {
		cluster.intercept = func(_ int, _ *mqv1.ProduceManyRequest, stream manyStream) error {
			select {
			case <-released:
			case <-stream.Context().Done():
			}
			return stream.Context().Err()
		}
	})
	return func() { close(released) }
}

func expectEmptyBuffer(t *testing.T, client *Client) {
	t.Helper()
	if !client.producer.room.TryAcquire(client.config.BufferBytes) {
		t.Fatal("a part of the buffer is still taken")
	}
	client.producer.room.Release(client.config.BufferBytes)
}

func TestACancelledCallIsUnknownIfItWasSentAndIsOtherwiseDropped(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		release := holdRequests(cluster)
		for number := range maxUnreceivedCount + 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := client.SendOnce(ctx, fmt.Sprint(number), "t", Record{})
			cancel()

			expect(t, err, context.DeadlineExceeded)
			if errors.Is(err, ErrOutcomeUnknown) != (number < maxUnreceivedCount) {
				t.Errorf("call %d returns %v", number, err)
			}
		}

		release()
		time.Sleep(time.Second)
		expectStored(t, cluster, maxUnreceivedCount)
		expectEmptyBuffer(t, client)
		expect(t, sendOrCall(t, cluster, client, 11, 10, 0), nil)
	})
}

func TestACallEndsAtTheClientsTimeout(t *testing.T) {
	const timeout = 4 * time.Second
	// A first attempt lasts that long only while it waits for the window, which the test keeps full.
	for _, isBehindOthers := range []bool{false, true} {
		simulate(t, 1, Config{Timeout: timeout}, func(t *testing.T, cluster *mockCluster, client *Client) {
			holdRequests(cluster)
			if isBehindOthers {
				client.producer.locked(func() { client.producer.outboxes[0].unreceivedCount = maxUnreceivedCount })
			}

			began := time.Now()
			_, err := client.SendOnce(t.Context(), "k", "t", Record{})
			expect(t, err, errDeadlineExceeded)
			if elapsed := time.Since(began); elapsed < timeout || elapsed > timeout+2*expiryPrecision {
				t.Errorf("the call has taken %v", elapsed)
			}
			if errors.Is(err, ErrOutcomeUnknown) == isBehindOthers {
				t.Errorf("behind others: %v, the call returns %v", isBehindOthers, err)
			}
		})
	}
}

func (p *producer) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func TestCallsWaitForRoomInTheBuffer(t *testing.T) {
	simulate(t, 2, Config{BufferBytes: 25_000}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.locked(func() { cluster.isHanging = true })
		var waiting sync.WaitGroup
		for _, number := range []int{1, 3} {
			waiting.Go(func() { expect(t, sendOrCall(t, cluster, client, number, 10_000, mockHangingPartition), nil) })
		}
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := client.SendOnce(ctx, "k", "t", numbered(5, 10_000), WithPartition(1))
		expect(t, err, context.DeadlineExceeded)
		expectStored(t, cluster, 0)

		cluster.locked(func() { cluster.isHanging = false })
		expect(t, sendOrCall(t, cluster, client, 7, 10_000, 1), nil)
		waiting.Wait()
		expectEmptyBuffer(t, client)
	})
}

func TestClosingEndsCallsAndRecords(t *testing.T) {
	simulate(t, 1, Config{Timeout: time.Minute}, func(t *testing.T, cluster *mockCluster, client *Client) {
		holdRequests(cluster)
		var waiting sync.WaitGroup
		for number := range 10 {
			waiting.Go(func() { expect(t, sendOrCall(t, cluster, client, number, firstWindowBytes, 0), ErrClosed) })
			synctest.Wait()
		}

		client.end()
		expect(t, client.Close(), nil)
		waiting.Wait()
		expect(t, sendOrCall(t, cluster, client, 11, 10, 0), ErrClosed)
		expectEmptyBuffer(t, client)
	})
}

func TestTheSendHookSeesTheOutcomeOfACall(t *testing.T) {
	var outcomes []string
	hook := func(context.Context, string, *Record) func(Position, error) {
		return func(position Position, err error) { outcomes = append(outcomes, fmt.Sprint(position, err == nil)) }
	}
	simulate(t, 1, Config{SendHook: hook}, func(t *testing.T, _ *mockCluster, client *Client) {
		var repeats []bool
		for _, key := range []string{"a", "b", "a", "\xff"} {
			stored, _ := client.SendOnce(t.Context(), key, "t", Record{})
			repeats = append(repeats, stored.IsRepeat)
		}
		const expected = "[{t 0 0} true {t 0 1} true {t 0 0} true { 0 0} false] [false false true false]"
		if seen := fmt.Sprint(outcomes, repeats); seen != expected {
			t.Errorf("the outcomes are %s", seen)
		}
	})
}
