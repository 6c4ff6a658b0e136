package mq

import (
	"strings"

	mqv1 "mq/v1"
)

// maxProgressBytes is the broker's limit.
const maxProgressBytes = 1024

// Progress sets the text that [JobStatus] shows while the job runs, cut to 1,024 bytes. It returns at once. A text may be skipped
// in favour of a later one, and is lost in a failover.
func (j Job) Progress(text string) {
	if j.lock == nil {
		return
	}
	text = strings.ToValidUTF8(text, "?")
	// The cut may split a character.
	text = strings.ToValidUTF8(text[:min(len(text), maxProgressBytes)], "")

	j.lock.mu.Lock()
	defer j.lock.mu.Unlock()
	j.lock.progress = &text
	if !j.lock.isReporting {
		j.lock.isReporting = true
		go j.lock.worker.reportProgress(j.lock)
	}
}

// reportProgress runs in a goroutine of its own, and so uses only the worker's constant state.
func (w *worker) reportProgress(lock *lock) {
	retry := w.client.newRetry()
	for text := lock.nextProgress(nil); text != nil; text = lock.nextProgress(text) {
		request := &mqv1.ReportProgressRequest{Group: w.start.Group, LockToken: lock.token, Progress: *text}
		err := retry.attempt(w.client.lifetime, mqv1.JobService_ReportProgress_FullMethodName, request, new(mqv1.ReportProgressResponse))
		if err != nil && err.Transient {
			text = nil
			retry.wait(w.client.lifetime)
		}
	}
}

// nextProgress returns nil, and ends the reporting, if the latest text is the one that was reported or the lock has ended.
func (l *lock) nextProgress(reported *string) *string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.progress == reported || l.cause != nil {
		l.isReporting = false
		return nil
	}
	return l.progress
}
