package mq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mqv1 "mq/v1"
)

func expectText(t *testing.T, seen any, expected string) {
	t.Helper()
	if text := fmt.Sprint(seen); text != expected {
		t.Errorf("got %s; expected %s", text, expected)
	}
}

func expectIdleEnqueuer(t *testing.T, client *Client) {
	t.Helper()
	time.Sleep(time.Second)
	expectEmptyBuffer(t, client)
	client.enqueuer.mu.Lock()
	defer client.enqueuer.mu.Unlock()
	expectText(t, len(client.enqueuer.topics), "0")
}

func answerWith(state mqv1.JobState, result string) *mqv1.JobAnswer {
	return &mqv1.JobAnswer{Status: &mqv1.JobStatus{State: state, Offset: 7, Result: []byte(result)}}
}

func TestConcurrentJobsShareRequests(t *testing.T) {
	const count = 2_500
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		concurrently(count, func(number int) {
			record := numbered(number, 10)
			job, err := client.Enqueue(t.Context(), "t", record, WithID(fmt.Sprint(number%100)))
			expect(t, err, nil)
			cluster.locked(func() { expectText(t, cluster.logs[0][job.Offset], string(record.Key)) })
		})

		expectStored(t, cluster, count)
		if cluster.requestsCount > 10 {
			t.Errorf("there were %d requests", cluster.requestsCount)
		}
		expectIdleEnqueuer(t, client)
	})
}

func TestARetriedJobHoldsUpOnlyItsOwnID(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		recovery := time.Now().Add(3 * time.Second)
		cluster.refuseJob = func(job *mqv1.NewJob) *mqv1.ItemError {
			if string(job.Record.Key) == "000000" && time.Now().Before(recovery) {
				return noLeader
			}
			return nil
		}

		concurrently(3, func(number int) {
			time.Sleep(time.Duration(number) * time.Second)
			_, err := client.Enqueue(t.Context(), "t", numbered(number, 0), WithID(fmt.Sprint(number/2)), WithReplace())
			expect(t, err, nil)
		})
		expectText(t, cluster.logs[0], "[000002 000000 000001]")
		expectIdleEnqueuer(t, client)
	})
}

func TestAJobInDoubtIsStoredOnceAndIsNotRetriedAfterItsTimeout(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		refusal := &mqv1.ItemError{Reason: mqv1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN}
		cluster.refuseJob = func(*mqv1.NewJob) *mqv1.ItemError {
			if cluster.requestsCount > 3 {
				return noLeader
			}
			return refusal
		}

		_, err := client.Enqueue(t.Context(), "t", Record{}, WithID("a"))
		expect(t, err, errNoLeader)
		expect(t, err, ErrOutcomeUnknown)
		expectStored(t, cluster, 1)
		expectIdleEnqueuer(t, client)
		if limit := int(defaultTimeout/maxPause) + 10; cluster.requestsCount > limit {
			t.Errorf("there were %d attempts; expected up to %d", cluster.requestsCount, limit)
		}
	})
}

func TestAJobThatIsTooLargeFailsNoOther(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.maxRequestBytes = 5_000
		concurrently(100, func(number int) {
			if number == 50 {
				_, err := client.Enqueue(t.Context(), "t", numbered(number, 10_000), WithID("large"))
				expect(t, err, ErrTooLarge)
			} else {
				_, err := client.Enqueue(t.Context(), "t", numbered(number, 100), WithID(fmt.Sprint(number)))
				expect(t, err, nil)
			}
		})
		expectStored(t, cluster, 99)
		expectIdleEnqueuer(t, client)
	})
}

func TestInvalidJobsAreRefusedWithoutARequest(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		for _, options := range [][]JobOption{
			{WithReplace()}, {WithID("")}, {WithID("\xff")}, {WithID(strings.Repeat("x", 256))}, {WithID("a"), WithPartition(0)},
		} {
			_, err := client.Enqueue(t.Context(), "t", Record{}, options...)
			expect(t, err, ErrInvalidRequest)
		}
		for _, job := range []JobHandle{{}, client.Job("t", ""), client.Job("\xff", "a"), client.Job("t", "a").InGroup("\xff")} {
			_, err := job.Wait(t.Context())
			expect(t, err, ErrInvalidRequest)
		}
		expectText(t, cluster.requestsCount+cluster.streamsCount, "0")
	})
}

func TestWaitsShareAStreamWhichIsReopenedAndEndsWhenIdle(t *testing.T) {
	simulate(t, 1, Config{Brokers: []string{"a", "b"}}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.answer = func(_ int, wait *mqv1.JobWait) (*mqv1.JobAnswer, time.Duration) {
			return answerWith(mqv1.JobState_JOB_STATE_SUCCEEDED, wait.Job.Id), 10 * time.Second
		}
		time.AfterFunc(5*time.Second, func() { cluster.breakStream <- struct{}{} })

		for _, expectedStreams := range []string{"[2 0]", "[3 0]"} {
			concurrently(2*maxMessageWaitsCount, func(number int) {
				result, err := client.Job("t", fmt.Sprint(number)).Result(t.Context())
				expect(t, err, nil)
				expectText(t, number, string(result))
			})
			time.Sleep(waitsIdleTime + time.Second)
			cluster.locked(func() { expectText(t, []int{cluster.streamsCount, cluster.openCount}, expectedStreams) })
		}
	})
}

func TestALongWaitIsRenewedForTheSameJob(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		var seen []string
		cluster.answer = func(_ int, wait *mqv1.JobWait) (*mqv1.JobAnswer, time.Duration) {
			seen = append(seen, fmt.Sprint(wait.WaitMs, wait.Job.GetOffset()))
			return answerWith(mqv1.JobState_JOB_STATE_RUNNING, ""), time.Duration(wait.WaitMs) * time.Millisecond
		}

		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
		defer cancel()
		_, err := client.Job("t", "a").Wait(ctx)
		expect(t, err, context.DeadlineExceeded)
		cluster.locked(func() { expectText(t, seen, "[60000 0 60000 7 30000 7]") })
	})
}

func TestAWaitLeavesABrokerThatRefusesOrIgnoresIt(t *testing.T) {
	const laterState = mqv1.JobState(99)
	simulate(t, 1, Config{Brokers: []string{"refusing", "silent", "healthy"}}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.answer = func(broker int, _ *mqv1.JobWait) (*mqv1.JobAnswer, time.Duration) {
			return []*mqv1.JobAnswer{{Error: noLeader}, nil, answerWith(laterState, "")}[broker], 0
		}

		_, err := client.Job("t", "a").Result(t.Context())
		if failed, ok := errors.AsType[*JobFailedError](err); !ok || failed.Status.State != "99" {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestClosingEndsWaitsAndJobs(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		cluster.answer = func(int, *mqv1.JobWait) (*mqv1.JobAnswer, time.Duration) { return nil, 0 }
		cluster.refuseJob = func(*mqv1.NewJob) *mqv1.ItemError { return noLeader }
		time.AfterFunc(time.Second, func() { expect(t, client.Close(), nil) })

		// The later half of the calls begins after the close.
		concurrently(4, func(number int) {
			time.Sleep(time.Duration(number/2) * time.Minute)
			var err error
			if number%2 == 0 {
				_, err = client.Job("t", "a").Wait(t.Context())
			} else {
				_, err = client.Call(t.Context(), "t", Record{})
			}
			expect(t, err, ErrClosed)
		})
		expectIdleEnqueuer(t, client)
	})
}

func TestTheLatestProgressWins(t *testing.T) {
	simulate(t, 1, Config{}, func(t *testing.T, cluster *mockCluster, client *Client) {
		job := Job{lock: &lock{worker: &worker{client: client, start: &mqv1.WorkStart{}}}}
		job.Progress("first")
		synctest.Wait()
		job.Progress("skipped")
		job.Progress(strings.Repeat("€", maxProgressBytes))
		time.Sleep(time.Second)
		job.lock.end(context.Canceled)
		job.Progress("late")
		time.Sleep(time.Second)

		cluster.locked(func() { expectText(t, cluster.progressTexts, "[first "+strings.Repeat("€", maxProgressBytes/3)+"]") })
	})
}

func TestResultsHaveTheirOwnAcksInBoundedRequestsAlsoAfterAReconnect(t *testing.T) {
	var pending acks
	for number := range 12 {
		job := Job{lock: &lock{}}
		if number%2 == 0 {
			job.SetHeader(jobIDHeader, []byte("id"))
		}
		job.SetResult(make([]byte, 100_000))
		pending.add(ack{token: []byte{byte(number)}, decision: accept, result: job.lock.currentResult()})
	}

	for range 2 {
		var requests [][]string
		pending.send(func(request *mqv1.WorkRequest) {
			var messages []string
			for _, message := range request.GetAck().Acks {
				messages = append(messages, fmt.Sprintf("%dx%d", len(message.LockTokens), len(message.Result)))
			}
			requests = append(requests, slices.Sorted(slices.Values(messages)))
		})
		expectText(t, requests, "[[1x65537 1x65537 1x65537 1x65537 3x0] [1x65537 1x65537 3x0]]")
		pending.retryAll()
	}
}
