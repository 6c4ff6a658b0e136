package mq

import (
	"errors"
	"time"

	mqv1 "mq/v1"
)

// The steps of a worker's job, from its delivery to the broker's result for its answer.

// hungJobDelay postpones a job whose earlier deliveries still occupy their share of the handlers.
const hungJobDelay = time.Second

func (w *worker) locked(locked *mqv1.LockedRecords) {
	now := time.Now()
	hold := time.Duration(locked.LockMs) * time.Millisecond
	// Without this limit, the retries of a job that hangs would take one handler after another.
	maxDeliveriesCount := max(w.handlers.concurrency/2, 1)

	jobs := make([]*lockedJob, 0, len(locked.Deliveries))
	for _, delivery := range locked.Deliveries {
		record := receivedRecord(locked.TopicPartition, delivery.Record)
		if delivery.Redelivered && w.held.deliveriesCounts[record.Position] >= maxDeliveriesCount {
			w.acks.add(ack{token: delivery.LockToken, decision: postponement(hungJobDelay)})
			continue
		}

		job := &lockedJob{
			lock:    lock{worker: w, token: delivery.LockToken, expiresAt: now.Add(hold)},
			beginBy: now.Add(hold / 2),
		}
		job.Job = Job{record, int(delivery.Attempt), FencingToken{delivery.FenceEpoch, delivery.FenceNumber}, &job.lock}
		job.context.Context = &job.lock
		w.held.add(job)
		jobs = append(jobs, job)
	}
	w.handlers.add(jobs)
}

// answer does nothing for a job that was returned at the stop deadline.
func (w *worker) answer(job *lockedJob, decision decision) {
	if !w.held.remove(job) {
		return
	}

	answer := ack{token: job.lock.token, decision: decision}
	if decision.action == mqv1.AckAction_ACK_ACTION_ACCEPT {
		answer.result = job.lock.currentResult()
	}
	w.acks.add(answer)
}

func (w *worker) answerOutcomes() {
	for _, outcome := range w.handlers.takeOutcomes() {
		w.answer(outcome.job, w.decide(outcome.job, outcome.err))
	}
}

func (w *worker) decide(job *lockedJob, err error) decision {
	if err == nil {
		return accept
	}
	// A handler that has obeyed its signal has not failed.
	if job.loss == ErrJobLost || job.loss == ErrJobCancelled || job.loss == ErrWorkerStopping {
		return giveBack
	}
	if chosen, ok := errors.AsType[*verdict](err); ok {
		return chosen.decision
	}

	w.warn("mq: a job has failed", job, "error", err)
	return decision{action: mqv1.AckAction_ACK_ACTION_RELEASE, reason: reasonOf(err)}
}

// returnWaiting gives back the jobs that no handler has seen. No attempt is counted for them.
func (w *worker) returnWaiting() {
	for _, job := range w.handlers.takeWaiting() {
		w.answer(job, giveBack)
	}
}

// abandonRunning gives back the jobs that have not finished by the stop deadline. Their handlers may run on.
func (w *worker) abandonRunning() {
	w.answerOutcomes()
	for _, job := range w.held.byToken {
		job.lose(ErrWorkerStopping)
		w.answer(job, giveBack)
	}
}

func (w *worker) lost(lost *mqv1.WorkLost) {
	cause := ErrJobLost
	switch lost.Cause {
	case mqv1.LossCause_LOSS_CAUSE_TIMED_OUT:
		cause = ErrJobTimedOut
	case mqv1.LossCause_LOSS_CAUSE_CANCELLED:
		cause = ErrJobCancelled
	}

	var jobs []*lockedJob
	for _, token := range lost.LockTokens {
		if job := w.held.byToken[string(token)]; job != nil {
			job.lose(cause)
			jobs = append(jobs, job)
		}
	}
	for _, job := range w.handlers.takeLost() {
		w.answer(job, giveBack)
	}
	for _, job := range jobs {
		if cause == ErrJobTimedOut && w.held.has(job) {
			w.timeOut(job)
		}
	}
}

// timeOut is called for the worker's clock and for the broker's notice, and logs the first of the two.
func (w *worker) timeOut(job *lockedJob) {
	if !job.hasTimedOut {
		job.hasTimedOut = true
		job.lose(ErrJobTimedOut)
		w.warn("mq: a handler has outlived its job's hold time", job)
	}
}

func (w *worker) acked(result *mqv1.AckResult) {
	var refusal *Error
	w.acks.answered(result, func(ack ack, err *Error) {
		switch {
		case ack.renewal != nil:
			w.renewed(ack.renewal, err)
		case err == nil || ack.decision == giveBack:
		case err.Reason != ErrLockLost || ack.decision.isFinal():
			refusal = err
		}
	})
	if refusal != nil {
		w.client.config.Logger.Warn("mq: a job may run again", "group", w.start.Group, "error", refusal)
	}
}

func (w *worker) renewed(renewal *renewal, err *Error) {
	if err == nil {
		deadline := time.Now().Add(renewal.duration)
		renewal.lock.setDeadline(deadline)
		w.held.noteDeadline(deadline)
	}
	renewal.result <- err
}

func (w *worker) warn(message string, job *lockedJob, attributes ...any) {
	name := []any{"group", w.start.Group, "topic", job.Topic, "partition", job.Partition, "offset", job.Offset, "attempt", job.Attempt}
	w.client.config.Logger.Warn(message, append(name, attributes...)...)
}
