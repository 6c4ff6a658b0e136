package mq

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	mqv1 "mq/v1"
)

// A JobState says how far a job has got. Later brokers may report further states, all of which are endings.
type JobState string

// The states of a job. The first three are unfinished.
const (
	// JobWaiting means that the job waits for a worker, or for the running job that it has replaced.
	JobWaiting JobState = "WAITING"
	// JobDelayed means that the job is not due yet, which also happens between attempts.
	JobDelayed JobState = "DELAYED"
	// JobRunning means that a worker holds the job, and may have only prefetched it.
	JobRunning   JobState = "RUNNING"
	JobSucceeded JobState = "SUCCEEDED"
	// JobDead means that the job was rejected, has used up its attempts, or has overflowed. A redrive starts it again.
	JobDead      JobState = "DEAD"
	JobCancelled JobState = "CANCELLED"
	JobExpired   JobState = "EXPIRED"
	JobPurged    JobState = "PURGED"
	JobFiltered  JobState = "FILTERED"
	// JobDeleted means that the job's record was deleted, or its queue or topic during the wait.
	JobDeleted JobState = "DELETED"
	// JobUnknown means that there is no such job, or that its outcome was not kept or is forgotten.
	JobUnknown JobState = "UNKNOWN"
)

// HasEnded is true for the states that end a wait.
func (s JobState) HasEnded() bool { return s != JobWaiting && s != JobDelayed && s != JobRunning }

// JobStatus describes a job in one queue.
type JobStatus struct {
	State JobState
	// Position has the offset -1 if no job has the ID.
	Position Position
	// Attempt is set while the job is unfinished: 1, plus the number of attempts that have failed.
	Attempt int
	// Worker and Progress are set while the job is running; see [Job.Progress].
	Worker, Progress string
	// DueAt is set while the job is delayed.
	DueAt   time.Time
	EndedAt time.Time
	// Result is nil unless the job has succeeded with one; see [Job.SetResult].
	Result []byte
	// Error says why the job is dead or has expired, or why the result of a job that has succeeded is missing.
	Error string
}

// A JobFailedError means that a job has ended without success, is unknown, or has lost its result.
type JobFailedError struct{ Status JobStatus }

func (e *JobFailedError) Error() string {
	message := fmt.Sprintf("mq: the job in %s has the state %s", e.Status.Position.Topic, e.Status.State)
	if e.Status.Error != "" {
		return message + ": " + e.Status.Error
	}
	return message
}

// A JobHandle refers to a job. It comes from [Client.Enqueue], [Client.Job] or [Client.JobAt], and holds no resources.
type JobHandle struct {
	// Position has the partition and offset -1 in a handle from [Client.Job].
	Position
	// ID is empty for a job without one.
	ID string
	// Existed is set if Enqueue has stored nothing, because an unfinished job had this ID. The handle refers to that job.
	Existed bool

	client *Client
	group  string
}

// Job returns a handle for the newest job with this ID. It makes no call.
func (c *Client) Job(topic, id string) JobHandle {
	return JobHandle{Position: Position{topic, -1, -1}, ID: id, client: c}
}

// JobAt returns a handle for the record at a position. It makes no call.
func (c *Client) JobAt(position Position) JobHandle { return JobHandle{Position: position, client: c} }

// InGroup returns a handle that reports on this group's queue, which is necessary only if the topic has several.
func (h JobHandle) InGroup(group string) JobHandle {
	h.group = group
	return h
}

// Status returns the job's present status.
func (h JobHandle) Status(ctx context.Context) (JobStatus, error) {
	job, err := h.reference()
	if err != nil {
		return JobStatus{}, err
	}

	var response mqv1.GetJobResponse
	if err := h.client.call(ctx, mqv1.JobService_GetJob_FullMethodName, &mqv1.GetJobRequest{Job: job}, &response); err != nil {
		return JobStatus{}, err
	}
	return jobStatus(h.Topic, response.Status), nil
}

// Wait returns the job's status when it has ended in any way. It reconnects for as long as errors are transient. If ctx ends
// first, the error matches that of ctx, and the job is not cancelled. All waits of a client share one stream.
func (h JobHandle) Wait(ctx context.Context) (JobStatus, error) {
	job, err := h.reference()
	if err != nil {
		return JobStatus{}, err
	}

	status, err := h.client.waits.await(ctx, job)
	if err != nil {
		return JobStatus{}, err
	}
	return jobStatus(h.Topic, status), nil
}

// Result is like [JobHandle.Wait], but returns what the handler has passed to [Job.SetResult], or nil. It returns a
// [*JobFailedError] unless the job has succeeded, and also if the result was too large.
func (h JobHandle) Result(ctx context.Context) ([]byte, error) {
	status, err := h.Wait(ctx)
	if err != nil {
		return nil, err
	}
	if status.State != JobSucceeded || status.Error != "" {
		return nil, &JobFailedError{status}
	}
	return status.Result, nil
}

// Cancel cancels the job in all queues of its topic, unless it has ended, and returns whether it is now cancelled. The context of
// a running handler ends with [ErrJobCancelled].
func (h JobHandle) Cancel(ctx context.Context) (bool, error) {
	job, err := h.reference()
	if err != nil {
		return false, err
	}

	var response mqv1.CancelJobResponse
	err = h.client.call(ctx, mqv1.JobService_CancelJob_FullMethodName, &mqv1.CancelJobRequest{Job: job}, &response)
	return response.Status.GetState() == mqv1.JobState_JOB_STATE_CANCELLED, err.asError()
}

// Reschedule makes the job due after a delay from now; see [JobHandle.RescheduleAt].
func (h JobHandle) Reschedule(ctx context.Context, delay time.Duration) error {
	return h.RescheduleAt(ctx, time.Now().Add(delay))
}

// RescheduleAt sets when the job is due, in all queues of its topic. It fails with [ErrJobNotPending] if the job is running, has
// ended or is unknown.
func (h JobHandle) RescheduleAt(ctx context.Context, dueAt time.Time) error {
	job, err := h.reference()
	if err != nil {
		return err
	}

	request := &mqv1.RescheduleJobRequest{Job: job, DueAt: timestamppb.New(dueAt)}
	return h.client.call(ctx, mqv1.JobService_RescheduleJob_FullMethodName, request, new(mqv1.RescheduleJobResponse)).asError()
}

// reference refuses text that protobuf cannot encode, which would end the stream that all waits share.
func (h JobHandle) reference() (*mqv1.JobRef, *Error) {
	if h.client == nil {
		return nil, invalid("the handle is not from a client")
	}
	if !utf8.ValidString(h.Topic) || !utf8.ValidString(h.group) {
		return nil, invalid("the topic %q or the group %q is not UTF-8", h.Topic, h.group)
	}

	job := &mqv1.JobRef{Topic: h.Topic, Id: h.ID, Group: h.group}
	if h.Offset >= 0 {
		job.Offset = new(h.Offset)
	}
	if h.ID != "" || h.Offset < 0 {
		return job, checkName("the job's ID", h.ID)
	}

	var err *Error
	job.Partition, err = partitionNumber(h.Partition)
	return job, err
}

func jobState(status *mqv1.JobStatus) JobState {
	return JobState(strings.TrimPrefix(status.GetState().String(), "JOB_STATE_"))
}

func jobStatus(topic string, status *mqv1.JobStatus) JobStatus {
	return JobStatus{
		State:    jobState(status),
		Position: Position{topic, int(status.GetPartition()), status.GetOffset()},
		Attempt:  int(status.GetAttempt()),
		Worker:   status.GetWorker(),
		Progress: status.GetProgress(),
		DueAt:    timeOrZero(status.GetDueAt()),
		EndedAt:  timeOrZero(status.GetEndedAt()),
		Result:   status.GetResult(),
		Error:    status.GetError(),
	}
}
