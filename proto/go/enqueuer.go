package mq

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	mqv1 "mq/v1"
)

const (
	maxEnqueueJobsCount = 1_000
	maxEnqueueBytes     = 1 << 20
	// firstEnqueueTimeout is how long an unavailable partition may hold up the response for the other jobs of its request.
	firstEnqueueTimeout = 2 * time.Second
)

// An enqueuer gathers the jobs that have an ID into Enqueue requests.
//
// The retry of a job could otherwise replace a later job with the same ID. So a batch keeps the IDs of its jobs until they are
// settled, and later jobs with those IDs wait.
type enqueuer struct {
	client *Client

	// mu guards the fields below, with the topics and jobs that they hold. It is not held during requests.
	mu     sync.Mutex
	topics map[string]*jobTopic
	expiry expiry
}

// A jobTopic exists while one of its jobs is unsettled.
type jobTopic struct {
	enqueuer *enqueuer
	name     string
	waiting  []*queuedJob
	// batches has the batch that keeps each ID.
	batches map[string]*jobBatch
	// isForming is set while a goroutine is about to form a batch.
	isForming bool
	// firstAttemptsCount counts the requests in flight, except for retries, so that these delay no other job.
	firstAttemptsCount int
	// hasExclusive is set while a first attempt allows no second one; see request.isExclusive.
	hasExclusive bool
}

type jobBatch struct {
	topic *jobTopic
	// jobs has those that are not settled.
	jobs        []*queuedJob
	isFirst     bool
	isExclusive bool
}

// A queuedJob is one call of Enqueue. It keeps its part of the producer's buffer until it is settled, even if the caller has left.
type queuedJob struct {
	message               *mqv1.NewJob
	wireBytes, shareBytes int64
	settled               chan struct{}

	isInFlight, isAbandoned bool
	stored                  *mqv1.EnqueuedJob
	// err is that of the latest attempt, with the outcome of all attempts.
	err *Error
}

// store returns when the job is settled, ctx has ended, or Config.Timeout has passed.
func (e *enqueuer) store(ctx context.Context, topic string, message *mqv1.NewJob, record outgoing) (*mqv1.EnqueuedJob, *Error) {
	producer := e.client.producer
	memoryBytes, wireBytes := record.sizes()
	namesBytes := int64(len(message.Id) + len(message.IdempotencyKey))
	job := &queuedJob{
		message:    message,
		wireBytes:  wireBytes + namesBytes + itemOverheadBytes,
		shareBytes: producer.share(memoryBytes + namesBytes),
		settled:    make(chan struct{}),
	}

	deadline := time.Now().Add(e.client.config.Timeout)
	if err := producer.reserve(ctx, job.shareBytes, deadline); err != nil {
		return nil, err
	}

	e.mu.Lock()
	expired := e.expiry.after(deadline)
	if e.topics[topic] == nil {
		e.topics[topic] = &jobTopic{enqueuer: e, name: topic, batches: map[string]*jobBatch{}}
	}
	e.topics[topic].add(job)
	e.mu.Unlock()

	select {
	case <-job.settled:
		return job.stored, job.err
	case <-ctx.Done():
	case <-expired:
	}
	return e.abandon(ctx, job)
}

// abandon prevents further attempts of a job.
func (e *enqueuer) abandon(ctx context.Context, job *queuedJob) (*mqv1.EnqueuedJob, *Error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-job.settled:
		return job.stored, job.err
	default:
	}

	job.isAbandoned = true
	err := cmp.Or(job.err, &Error{Reason: errDeadlineExceeded, Message: "no broker has confirmed the job", Transient: true})
	if ctx.Err() != nil {
		err = contextError(ctx, job.err)
	}
	return nil, err.withOutcome(err.OutcomeUnknown || job.isInFlight)
}

func (e *enqueuer) finish(job *queuedJob) {
	e.client.producer.room.Release(job.shareBytes)
	close(job.settled)
}

func (t *jobTopic) add(job *queuedJob) {
	t.waiting = append(t.waiting, job)
	t.proceed()
}

// proceed is called after each change that may allow a request.
func (t *jobTopic) proceed() {
	switch {
	case t.isForming || t.hasExclusive || t.firstAttemptsCount == maxUnreceivedCount:
	case len(t.waiting) > 0:
		t.isForming = true
		go t.send()
	case len(t.batches) == 0:
		delete(t.enqueuer.topics, t.name)
	}
}

func (t *jobTopic) send() {
	// The callers that a response has resumed often enqueue again at once, and should share the request.
	for seenCount, yieldsCount := 0, 0; yieldsCount < maxYieldsCount; yieldsCount++ {
		runtime.Gosched()
		t.enqueuer.mu.Lock()
		waitingCount := len(t.waiting)
		t.enqueuer.mu.Unlock()
		if waitingCount == seenCount {
			break
		}
		seenCount = waitingCount
	}

	if batch := t.form(); batch != nil {
		batch.deliver(batch.jobs)
	}
}

// form returns nil if each waiting job is abandoned, or is behind an earlier one with its ID.
func (t *jobTopic) form() *jobBatch {
	t.enqueuer.mu.Lock()
	defer t.enqueuer.mu.Unlock()
	t.isForming = false

	batch := &jobBatch{topic: t, isFirst: true}
	var sizeBytes int64
	isCut := false
	t.waiting = slices.DeleteFunc(t.waiting, func(job *queuedJob) bool {
		if job.isAbandoned {
			t.enqueuer.finish(job)
			return true
		}
		if keeper := t.batches[job.message.Id]; isCut || (keeper != nil && keeper != batch) {
			return false
		}
		if isCut = len(batch.jobs) == maxEnqueueJobsCount || (sizeBytes > 0 && sizeBytes+job.wireBytes > maxEnqueueBytes); isCut {
			return false
		}

		t.batches[job.message.Id] = batch
		batch.jobs = append(batch.jobs, job)
		sizeBytes += job.wireBytes
		return true
	})

	if len(batch.jobs) == 0 {
		if len(t.waiting) == 0 {
			t.proceed()
		}
		return nil
	}
	batch.isExclusive = len(batch.jobs) >= exclusiveRecordsCount && !isCut
	t.hasExclusive = batch.isExclusive
	t.firstAttemptsCount++
	if isCut {
		t.proceed()
	}
	return batch
}

// deliver repeats a request until these jobs of the batch are settled.
func (b *jobBatch) deliver(jobs []*queuedJob) {
	client := b.topic.enqueuer.client
	retry := client.newRetry()
	for jobs = b.begin(jobs); len(jobs) > 0; jobs = b.begin(jobs) {
		outcomes, err := b.attempt(retry, jobs)
		if err != nil && err.mayBeTooMuch() && len(jobs) > 1 {
			b.putBack(jobs)
			b.deliver(jobs[:len(jobs)/2])
			b.deliver(jobs[len(jobs)/2:])
			return
		}

		var transient *Error
		jobs, transient = b.end(jobs, outcomes, err)
		if err == nil && transient == nil {
			retry.succeeded()
		} else if err == nil {
			retry.failed(transient)
		}
		if len(jobs) > 0 {
			retry.wait(client.lifetime)
		}
	}
}

// begin returns the jobs whose callers still wait.
func (b *jobBatch) begin(jobs []*queuedJob) []*queuedJob {
	if len(jobs) == 0 {
		return nil
	}
	b.topic.enqueuer.mu.Lock()
	defer b.topic.enqueuer.mu.Unlock()

	wanted := make([]*queuedJob, 0, len(jobs))
	for _, job := range jobs {
		if job.isAbandoned {
			b.topic.enqueuer.finish(job)
		} else {
			job.isInFlight = true
			wanted = append(wanted, job)
		}
	}
	if len(wanted) == 0 {
		b.release()
	}
	return wanted
}

func (b *jobBatch) attempt(retry *retry, jobs []*queuedJob) ([]*mqv1.EnqueuedJob, *Error) {
	// The broker should report the outcome of each job before the attempt's own deadline.
	timeout := retry.timeout * 9 / 10
	if b.isFirst {
		timeout = min(timeout, firstEnqueueTimeout)
	}
	request := &mqv1.EnqueueRequest{Topic: b.topic.name, TimeoutMs: int32(max(timeout.Milliseconds(), 1))}
	request.Jobs = make([]*mqv1.NewJob, len(jobs))
	for index, job := range jobs {
		request.Jobs[index] = job.message
	}

	ctx, cancel := context.WithTimeout(retry.client.lifetime, retry.timeout)
	defer cancel()
	var response mqv1.EnqueueResponse
	if err := retry.exchange(ctx, mqv1.JobService_Enqueue_FullMethodName, request, &response); err != nil {
		return nil, err
	}
	if len(response.Jobs) != len(jobs) {
		return nil, retry.failed(missingOutcome("the response lacks the outcome of a job"))
	}
	return response.Jobs, nil
}

// putBack notes that a request was certainly not carried out.
func (b *jobBatch) putBack(jobs []*queuedJob) {
	b.topic.enqueuer.mu.Lock()
	defer b.topic.enqueuer.mu.Unlock()
	for _, job := range jobs {
		job.isInFlight = false
	}
}

// end takes either an outcome for each job or the error of the request. It returns the jobs to retry, and one of their errors.
func (b *jobBatch) end(jobs []*queuedJob, outcomes []*mqv1.EnqueuedJob, requestErr *Error) (failed []*queuedJob, transient *Error) {
	b.topic.enqueuer.mu.Lock()
	defer b.topic.enqueuer.mu.Unlock()

	for index, job := range jobs {
		job.isInFlight = false
		err := requestErr
		if err == nil && outcomes[index].Error != nil {
			err = itemError(outcomes[index].Error)
		}

		if err == nil {
			job.stored = outcomes[index]
			job.err = nil
		} else {
			job.err = err.withOutcome(err.OutcomeUnknown || (job.err != nil && job.err.OutcomeUnknown))
		}
		if err != nil && err.Transient {
			failed = append(failed, job)
			transient = err
		} else {
			b.topic.enqueuer.finish(job)
		}
	}
	b.release()
	return failed, transient
}

// release frees the batch's place among the first attempts, and the IDs that only its settled jobs have.
func (b *jobBatch) release() {
	topic := b.topic
	if b.isFirst {
		b.isFirst = false
		topic.firstAttemptsCount--
		topic.hasExclusive = topic.hasExclusive && !b.isExclusive
	}

	var unsettled []*queuedJob
	for _, job := range b.jobs {
		delete(topic.batches, job.message.Id)
		select {
		case <-job.settled:
		default:
			unsettled = append(unsettled, job)
		}
	}
	b.jobs = unsettled
	for _, job := range unsettled {
		topic.batches[job.message.Id] = b
	}
	topic.proceed()
}
