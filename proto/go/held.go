package mq

import "time"

// A lockedJob is one delivery, with all of its state in one allocation.
type lockedJob struct {
	Job
	lock    lock
	context handlerContext
	// A job is returned unless it has begun by beginBy, because its lock might otherwise expire and cost an attempt.
	beginBy time.Time

	// The worker's goroutine owns the fields below.
	key         string
	hasTimedOut bool
	// loss is the first reason why the worker no longer has the lock, or nil.
	loss error
}

// lose signals the handler, if that is running.
func (j *lockedJob) lose(cause error) {
	if j.loss == nil {
		j.loss = cause
		j.lock.end(cause)
	}
}

// heldJobs has the jobs of a worker that wait, run, or wait for their sends.
type heldJobs struct {
	byToken map[string]*lockedJob
	// deliveriesCounts exceeds 1 for a record that was redelivered while an earlier handler still runs.
	deliveriesCounts map[Position]int
	// No job times out before nextDeadline, so a healthy worker need not look at each of them. Zero stands for none.
	nextDeadline time.Time
}

func newHeldJobs() heldJobs {
	return heldJobs{byToken: map[string]*lockedJob{}, deliveriesCounts: map[Position]int{}}
}

func (h *heldJobs) isEmpty() bool           { return len(h.byToken) == 0 }
func (h *heldJobs) has(job *lockedJob) bool { return h.byToken[job.key] == job }

func (h *heldJobs) add(job *lockedJob) {
	job.key = string(job.lock.token)
	h.byToken[job.key] = job
	h.deliveriesCounts[job.Position]++
	h.noteDeadline(job.lock.expiresAt)
}

// remove returns false if the job has been answered before.
func (h *heldJobs) remove(job *lockedJob) bool {
	if !h.has(job) {
		return false
	}

	delete(h.byToken, job.key)
	if count := h.deliveriesCounts[job.Position]; count > 1 {
		h.deliveriesCounts[job.Position] = count - 1
	} else {
		delete(h.deliveriesCounts, job.Position)
	}
	return true
}

func (h *heldJobs) noteDeadline(deadline time.Time) {
	if h.nextDeadline.IsZero() || deadline.Before(h.nextDeadline) {
		h.nextDeadline = deadline
	}
}

// overdue returns the jobs that are past their deadline, and are not yet marked as timed out.
func (h *heldJobs) overdue(now time.Time) []*lockedJob {
	if h.nextDeadline.IsZero() || now.Before(h.nextDeadline) {
		return nil
	}

	var jobs []*lockedJob
	h.nextDeadline = time.Time{}
	for _, job := range h.byToken {
		switch deadline := job.lock.deadline(); {
		case job.hasTimedOut:
		case now.Before(deadline):
			h.noteDeadline(deadline)
		default:
			jobs = append(jobs, job)
		}
	}
	return jobs
}
