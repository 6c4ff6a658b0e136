package mq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mqv1 "mq/v1"
)

func simulate(t *testing.T, partitionsCount int32, config Config, test func(*testing.T, *mockCluster, *Client)) {
	synctest.Test(t, func(t *testing.T) {
		cluster, client := startMock(t, partitionsCount, config)
		test(t, cluster, client)
	})
}

// numbered returns a record whose key identifies it in the mock's logs.
func numbered(number, valueBytes int) Record {
	return Record{Key: fmt.Appendf(nil, "%06d", number), Value: make([]byte, valueBytes)}
}

// sendOrCall uses Send for even numbers and SendOnce for odd ones, and checks that the record is at the position returned.
func sendOrCall(t *testing.T, cluster *mockCluster, client *Client, number, valueBytes, partition int) error {
	record := numbered(number, valueBytes)
	var position Position
	var err error
	if number%2 == 0 {
		position, err = client.Send(t.Context(), "t", record, WithPartition(partition))
	} else if stored, failed := client.SendOnce(t.Context(), string(record.Key), "t", record, WithPartition(partition)); failed == nil {
		position = stored.Positions[0]
	} else {
		err = failed
	}

	cluster.locked(func() {
		log := cluster.logs[int32(partition)]
		if err == nil && (position.Partition != partition || slices.Index(log, string(record.Key)) != int(position.Offset)) {
			t.Errorf("record %d is not at %v", number, position)
		}
	})
	return err
}

func concurrently(count int, f func(number int)) {
	var running sync.WaitGroup
	for number := range count {
		running.Go(func() { f(number) })
	}
	running.Wait()
}

func expect(t *testing.T, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Errorf("the error is %v; expected %v", err, expected)
	}
}

func expectStored(t *testing.T, cluster *mockCluster, expectedCount int) {
	t.Helper()
	if count := cluster.storedCount(); count != expectedCount {
		t.Errorf("%d records are stored; expected %d", count, expectedCount)
	}
}

func TestBatchesAndCallsOfManyPartitionsShareRequests(t *testing.T) {
	const callersCount, roundsCount = 256, 10
	simulate(t, 48, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		concurrently(callersCount, func(caller int) {
			for round := range roundsCount {
				expect(t, sendOrCall(t, cluster, client, round*callersCount+caller, 200, caller/2%48), nil)
			}
		})

		expectStored(t, cluster, callersCount*roundsCount)
		// A caller waits for at most its lane's batch, a free part of the window, and its own request.
		cluster.mu.Lock()
		defer cluster.mu.Unlock()
		if cluster.requestsCount > 4*maxUnreceivedCount*roundsCount {
			t.Errorf("%d rounds have taken %d requests", roundsCount, cluster.requestsCount)
		}
	})
}

func TestASecondRequestFollowsOnlyASmallOne(t *testing.T) {
	for firstCount, expectedCount := range map[int]int{1: 2, exclusiveRecordsCount: 1} {
		simulate(t, 2, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
			// The records that queue behind a lane's batch leave together when that is stored.
			client.SendAsync(t.Context(), "t", Record{}, WithPartition(0))
			synctest.Wait()
			for range firstCount {
				client.SendAsync(t.Context(), "t", Record{}, WithPartition(0))
			}
			release := holdRequests(cluster)
			time.Sleep(2 * mockSyncTime)

			client.SendAsync(t.Context(), "t", Record{}, WithPartition(1))
			synctest.Wait()
			cluster.locked(func() {
				if cluster.openCount != expectedCount {
					t.Errorf("after one with %d records, %d requests are open", firstCount, cluster.openCount)
				}
			})
			release()
			expect(t, client.Flush(t.Context()), nil)
		})
	}
}

func sendAll(t *testing.T, client *Client, first, count, valueBytes int) {
	for number := range count {
		client.SendAsync(t.Context(), "t", numbered(first+number, valueBytes))
	}
	expect(t, client.Flush(t.Context()), nil)
}

func TestASlowLinkIsUsedInFull(t *testing.T) {
	const count, valueBytes = 1500, 10_000
	for _, bytesPerSecond := range []int{500_000, 20_000} {
		simulate(t, 24, Config{DeliveryTimeout: maxDeliveryTimeout}, func(t *testing.T, cluster *mockCluster, client *Client) {
			cluster.locked(func() { cluster.linkBytesPerSecond = bytesPerSecond })
			began := time.Now()
			sendAll(t, client, 0, count, valueBytes)

			needed := time.Duration(count*valueBytes/bytesPerSecond) * time.Second
			if elapsed := time.Since(began); elapsed > needed+needed/10 {
				t.Errorf("the records have taken %v on a link that needs %v", elapsed, needed)
			}
			expectStored(t, cluster, count)
			cluster.locked(func() {
				for partition, log := range cluster.logs {
					if !slices.IsSorted(log) {
						t.Errorf("partition %d has %v", partition, log)
					}
				}
			})
		})
	}
}

func TestTheWindowFollowsTheLink(t *testing.T) {
	simulate(t, 24, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		expectWindow := func(leastBytes, mostBytes int64) {
			t.Helper()
			client.producer.mu.Lock()
			defer client.producer.mu.Unlock()
			if sizeBytes := client.producer.window.sizeBytes; sizeBytes < leastBytes || sizeBytes > mostBytes {
				t.Errorf("the window has %d bytes; expected %d to %d", sizeBytes, leastBytes, mostBytes)
			}
		}

		sendAll(t, client, 0, 100, 10)
		expectWindow(firstWindowBytes, firstWindowBytes)
		sendAll(t, client, 100, 2500, 10_000)
		expectWindow(maxWindowBytes, maxWindowBytes)

		cluster.locked(func() { cluster.linkBytesPerSecond = 500_000 })
		sendAll(t, client, 2600, 2000, 10_000)
		expectWindow(128<<10, 1<<20)
		expectStored(t, cluster, 4600)
	})
}

func TestARecordThatExceedsTheWindowIsNotOvertakenForEver(t *testing.T) {
	simulate(t, 2, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		ctx, stop := context.WithCancel(t.Context())
		var others sync.WaitGroup
		for caller := range 4 {
			others.Go(func() {
				time.Sleep(time.Duration(caller) * mockSyncTime / 4)
				for number := 0; ctx.Err() == nil && number < 200; number++ {
					_, _ = client.SendOnce(ctx, fmt.Sprint(caller, number), "t", Record{})
				}
			})
		}

		time.Sleep(5 * mockSyncTime)
		began := time.Now()
		expect(t, sendOrCall(t, cluster, client, 0, 2*firstWindowBytes, 1), nil)
		if elapsed := time.Since(began); elapsed > 10*mockSyncTime {
			t.Errorf("the record has taken %v", elapsed)
		}
		stop()
		others.Wait()
	})
}

// More requests have an item for the hanging partition than a connection has streams.
func TestAHangingPartitionDelaysNoOther(t *testing.T) {
	const count = 300
	simulate(t, 2, Config{Timeout: maxTimeout}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.locked(func() { cluster.isHanging = true })
		var waiting sync.WaitGroup
		for number := range count {
			// The first is a record of Send, and the others are calls, which do not wait for each other.
			hanging := count + max(2*number-1, 0)
			waiting.Go(func() { expect(t, sendOrCall(t, cluster, client, hanging, 10, mockHangingPartition), nil) })
			began := time.Now()
			expect(t, sendOrCall(t, cluster, client, number, 10, 1), nil)
			if elapsed := time.Since(began); elapsed > 2*mockReceiptTime {
				t.Fatalf("record %d has taken %v", number, elapsed)
			}
		}

		cluster.locked(func() {
			cluster.isHanging = false
			if cluster.mostOpenCount > maxConnectionStreams+maxUnreceivedCount {
				t.Errorf("%d requests were open", cluster.mostOpenCount)
			}
		})
		waiting.Wait()
		expectStored(t, cluster, 2*count)
	})
}

func hang(stream manyStream) error {
	<-stream.Context().Done()
	return stream.Context().Err()
}

func TestRetriesThatMeetADeadBrokerDelayNoOtherPartition(t *testing.T) {
	simulate(t, 2, Config{Brokers: []string{"a", "b"}}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.locked(func() {
			cluster.refuse = func(_ int, partition int32) *mqv1.ItemError {
				if partition == 1 {
					return nil
				}
				return &mqv1.ItemError{Reason: mqv1.ErrorReason_ERROR_REASON_NO_LEADER, Retriable: true}
			}
			cluster.intercept = func(broker int, _ *mqv1.ProduceManyRequest, stream manyStream) error {
				if broker == 1 {
					return hang(stream)
				}
				return nil
			}
		})

		var waiting sync.WaitGroup
		for number := range 20 {
			waiting.Go(func() { expect(t, sendOrCall(t, cluster, client, 100+number, 10, 0), nil) })
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			expect(t, sendOrCall(t, cluster, client, number, 10, 1), nil)
			if elapsed := time.Since(began); elapsed > mockReceiptTime {
				t.Errorf("record %d has taken %v", number, elapsed)
			}
		}
		cluster.locked(func() { cluster.refuse = nil })
		waiting.Wait()
	})
}

func TestEverythingThatWaitsLeavesAHungBrokerAfterOneTimeout(t *testing.T) {
	simulate(t, 48, Config{Brokers: []string{"a", "b"}}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.locked(func() {
			cluster.intercept = func(broker int, _ *mqv1.ProduceManyRequest, stream manyStream) error {
				if broker == 0 {
					return hang(stream)
				}
				return nil
			}
		})

		began := time.Now()
		concurrently(200, func(number int) { expect(t, sendOrCall(t, cluster, client, number, 20_000, number/2%48), nil) })
		if elapsed := time.Since(began); elapsed > firstAttemptTimeout+time.Second {
			t.Errorf("the records have taken %v", elapsed)
		}
		expectStored(t, cluster, 200)
	})
}

func TestARequestThatIsRefusedForItsSizeIsSplit(t *testing.T) {
	const count = 100
	simulate(t, 8, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.locked(func() { cluster.maxRequestBytes = 20_000 })
		concurrently(count, func(number int) {
			if number == 50 || number == 51 {
				expect(t, sendOrCall(t, cluster, client, number, 30_000, number/2%8), ErrTooLarge)
			} else {
				expect(t, sendOrCall(t, cluster, client, number, 3_000, number/2%8), nil)
			}
		})
		expectStored(t, cluster, count-2)
	})
}

func TestAnItemsErrorConcernsOnlyThatItem(t *testing.T) {
	simulate(t, 2, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.locked(func() {
			cluster.refuse = func(_ int, partition int32) *mqv1.ItemError {
				if partition == 1 {
					return nil
				}
				return &mqv1.ItemError{Reason: mqv1.ErrorReason_ERROR_REASON_FORBIDDEN}
			}
		})
		concurrently(40, func(number int) {
			partition := number / 2 % 2
			expect(t, sendOrCall(t, cluster, client, number, 10, partition), []error{ErrForbidden, nil}[partition])
		})
		_, err := client.SendOnce(t.Context(), "\xff", "t", Record{}, WithPartition(1))
		expect(t, err, ErrInvalidRequest)
		expectStored(t, cluster, 20)
	})
}

func TestItemsWhoseOutcomesAreLostAreStoredOnce(t *testing.T) {
	simulate(t, 4, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		lostCount := 0
		cluster.locked(func() {
			cluster.intercept = func(_ int, request *mqv1.ProduceManyRequest, stream manyStream) error {
				var isLost bool
				cluster.locked(func() {
					lostCount++
					isLost = lostCount <= 6
				})
				if !isLost {
					return nil
				}
				response, _ := (&mockBroker{mockCluster: cluster}).carryOut(request)
				_ = stream.Send(&mqv1.ProduceManyResponse{Calls: response.Calls[:len(response.Calls)/2]})
				return status.Error(codes.Unavailable, "the connection broke")
			}
		})
		concurrently(100, func(number int) { expect(t, sendOrCall(t, cluster, client, number, 10, number/2%4), nil) })
		expectStored(t, cluster, 100)
	})
}

func TestARefusalLeavesTheOutcomeUnknownOnlyAfterAResponse(t *testing.T) {
	for _, responds := range []bool{false, true} {
		simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
			cluster.locked(func() {
				cluster.intercept = func(_ int, _ *mqv1.ProduceManyRequest, stream manyStream) error {
					if responds {
						_ = stream.Send(&mqv1.ProduceManyResponse{Calls: []*mqv1.CallOutcome{{Index: 7}}})
					}
					return refuseRequest(stream, ErrUnauthenticated)
				}
			})
			for number := range 2 {
				err := sendOrCall(t, cluster, client, number, 10, 0)
				expect(t, err, ErrUnauthenticated)
				if errors.Is(err, ErrOutcomeUnknown) != responds {
					t.Errorf("with a response: %v, the error is %v", responds, err)
				}
			}
		})
	}
}
