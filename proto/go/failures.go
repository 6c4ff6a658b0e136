package mq

import (
	"bytes"
	"context"
	"maps"
	"runtime"
	"strconv"
)

// maxSendersCount limits the goroutines that a ledger remembers, and the failures that it keeps apart.
const maxSendersCount = 1 << 15

// A sender is a caller outside handlers. The zero value stands for the only sender of a handler's ledger, and for Close.
type sender struct {
	goroutine uint64
	// done is the Done channel of the caller's context, which the goroutines of one request usually share.
	done <-chan struct{}
}

// senderOf needs the goroutine, because unrelated callers can share a context such as [context.Background]. The runtime
// reveals its number only in a stack trace, which takes about a microsecond for every two frames.
func senderOf(ctx context.Context) sender {
	var trace [32]byte
	number, _, _ := bytes.Cut(trace[len("goroutine "):runtime.Stack(trace[:], false)], []byte(" "))
	goroutine, _ := strconv.ParseUint(string(number), 10, 64)
	return sender{goroutine, ctx.Done()}
}

// failures keeps the failed sends of a ledger that nobody has waited for, until their senders have been told.
//
// If the first Flush took every failure, the Flush of the real sender would confirm a record that is not stored. So a failure
// that another goroutine has been told of is still kept for its sender.
type failures struct {
	byKey      map[failureKey]*failure
	lastNumber uint64
	// isFlushing has an entry for each goroutine that has called SendAsync since its last Flush.
	isFlushing map[uint64]bool
}

type failureKey struct {
	sender sender
	topic  string
	reason Reason
}

// A failure stands for any number of similar failed sends, so that their memory is bounded.
type failure struct {
	key        failureKey
	err        *Error
	number     uint64
	sendsCount int
	// isReported is set once a goroutine other than the sender has been told.
	isReported bool
	// mergedInto counts the sends from the time that the failure was evicted.
	mergedInto *failure
}

func (f *failures) isEmpty() bool { return len(f.byKey) == 0 }

func (f *failures) noteSend(from sender) {
	if from.goroutine == 0 {
		return
	}
	// A goroutine that was forgotten is told of more failures, never of fewer.
	if f.isFlushing == nil || len(f.isFlushing) == maxSendersCount {
		f.isFlushing = map[uint64]bool{}
	}
	f.isFlushing[from.goroutine] = false
}

func (f *failures) noteFlushing(caller sender, isFlushing bool) {
	if _, hasSent := f.isFlushing[caller.goroutine]; hasSent {
		f.isFlushing[caller.goroutine] = isFlushing
	}
}

func (f *failures) add(send *Pending) *failure {
	if len(f.byKey) >= maxSendersCount {
		f.evictOlderHalf()
	}
	entry := f.entry(failureKey{send.sender, send.topic, send.err.Reason}, send.err)
	entry.sendsCount++
	entry.isReported = false
	return entry
}

func (f *failures) entry(key failureKey, err *Error) *failure {
	if f.byKey == nil {
		f.byKey = map[failureKey]*failure{}
	}
	if f.byKey[key] == nil {
		f.lastNumber++
		f.byKey[key] = &failure{key: key, err: err, number: f.lastNumber}
	}
	return f.byKey[key]
}

// evictOlderHalf merges old failures into one without a sender, which the next Flush of any goroutine returns.
func (f *failures) evictOlderHalf() {
	newestEvicted := f.lastNumber - maxSendersCount/2
	for key, entry := range f.byKey {
		if entry.number > newestEvicted || key == (failureKey{}) {
			continue
		}
		delete(f.byKey, key)
		if !entry.isReported {
			entry.mergedInto = f.entry(failureKey{}, entry.err)
			entry.mergedInto.sendsCount += entry.sendsCount
		}
	}
}

// withdraw forgets one send, whose result the program has asked for after all.
func (f *failures) withdraw(entry *failure) {
	if entry.mergedInto != nil {
		entry = entry.mergedInto
	}
	entry.sendsCount--
	if entry.sendsCount == 0 && f.byKey[entry.key] == entry {
		delete(f.byKey, entry.key)
	}
}

// report returns the oldest of the failures that the caller answers for, and counts all of them as reported.
func (f *failures) report(caller sender) *Error {
	_, hasSent := f.isFlushing[caller.goroutine]
	delete(f.isFlushing, caller.goroutine)

	var oldest *failure
	maps.DeleteFunc(f.byKey, func(key failureKey, entry *failure) bool {
		isOwn := key.sender.goroutine == caller.goroutine || key.sender.goroutine == 0
		isUnclaimed := !entry.isReported && !f.isFlushing[key.sender.goroutine]
		isFromHelper := isUnclaimed && (!hasSent || key.sender.done == caller.done)
		if isOwn || isFromHelper {
			entry.isReported = true
			if oldest == nil || entry.number < oldest.number {
				oldest = entry
			}
		}
		return isOwn
	})

	if oldest == nil {
		return nil
	}
	return oldest.err
}
