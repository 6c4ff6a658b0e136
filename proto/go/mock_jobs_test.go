package mq

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

var noLeader = &mqv1.ItemError{Reason: mqv1.ErrorReason_ERROR_REASON_NO_LEADER, Retriable: true}

// mockJobs is the part of a mockCluster that JobService uses. The cluster's mutex guards it, and is held during its functions.
type mockJobs struct {
	// refuseJob may return the error for a job. After OUTCOME_UNKNOWN, the job is stored nevertheless.
	refuseJob func(job *mqv1.NewJob) *mqv1.ItemError
	// answer returns the answer to a wait and its delay. Nil stands for none.
	answer func(broker int, wait *mqv1.JobWait) (*mqv1.JobAnswer, time.Duration)
	// breakStream ends one AwaitJobs stream for each element.
	breakStream   chan struct{}
	progressTexts []string
	streamsCount  int
}

func (m *mockBroker) Enqueue(ctx context.Context, request *mqv1.EnqueueRequest) (*mqv1.EnqueueResponse, error) {
	defer time.Sleep(mockSyncTime)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requestsCount++
	if m.maxRequestBytes > 0 && proto.Size(request) > m.maxRequestBytes {
		_ = grpc.SetTrailer(ctx, metadata.Pairs("mq-reason", string(ErrTooLarge)))
		return nil, status.Error(codes.InvalidArgument, "refused")
	}

	response := &mqv1.EnqueueResponse{}
	for _, job := range request.Jobs {
		outcome := &mqv1.EnqueuedJob{}
		if m.refuseJob != nil {
			outcome.Error = m.refuseJob(job)
		}
		if outcome.Error == nil || outcome.Error.Reason == mqv1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN {
			outcome.Offset, _ = m.store("job "+job.IdempotencyKey, 0, []*mqv1.Record{job.Record})
		}
		response.Jobs = append(response.Jobs, outcome)
	}
	return response, nil
}

func (m *mockBroker) AwaitJobs(stream grpc.BidiStreamingServer[mqv1.AwaitJobsRequest, mqv1.AwaitJobsResponse]) error {
	m.locked(func() {
		m.streamsCount++
		m.openCount++
	})
	defer m.locked(func() { m.openCount-- })

	answers := make(chan *mqv1.JobAnswer)
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	go func() {
		for request, err := stream.Recv(); err == nil; request, err = stream.Recv() {
			m.locked(func() { m.beginWaits(ctx, request, answers) })
		}
	}()

	for {
		select {
		case answer := <-answers:
			_ = stream.Send(&mqv1.AwaitJobsResponse{Answers: []*mqv1.JobAnswer{answer}})
		case <-m.breakStream:
			return status.Error(codes.Unavailable, "the broker is stopping")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m *mockBroker) beginWaits(ctx context.Context, request *mqv1.AwaitJobsRequest, answers chan<- *mqv1.JobAnswer) {
	for _, wait := range request.Waits {
		answer, delay := m.answer(m.index, wait)
		if answer == nil {
			continue
		}

		answer.CorrelationId = wait.CorrelationId
		go func() {
			if sleep(ctx, delay) {
				select {
				case answers <- answer:
				case <-ctx.Done():
				}
			}
		}()
	}
}

func (m *mockBroker) ReportProgress(_ context.Context, request *mqv1.ReportProgressRequest) (*mqv1.ReportProgressResponse, error) {
	m.locked(func() { m.progressTexts = append(m.progressTexts, request.Progress) })
	time.Sleep(mockSyncTime)
	return &mqv1.ReportProgressResponse{}, nil
}
