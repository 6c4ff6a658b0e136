package mq

import (
	"slices"

	mqv1 "mq/v1"
)

const (
	// maxAckTokens keeps a request below 1 MB, even if each token has a reason of its own.
	maxAckTokens = 1_000
	// maxAckResultsBytes lets a request cross a slow link before the worker takes the delay for silence.
	maxAckResultsBytes = 256 << 10
)

// acks holds a worker's acknowledgements until the broker has answered them.
type acks struct {
	unsent []ack
	// sent has the requests in flight, oldest first. The last has the correlation id lastID.
	sent   [][]ack
	lastID int64
	// refused has those that failed with a transient error.
	refused []ack
}

type ack struct {
	token    []byte
	decision decision
	// renewal is set if the decision is RENEW.
	renewal *renewal
	// result may be set if the decision is ACCEPT.
	result []byte
}

func (a *acks) add(ack ack)      { a.unsent = append(a.unsent, ack) }
func (a *acks) isInFlight() bool { return len(a.sent) > 0 }
func (a *acks) isEmpty() bool    { return len(a.unsent)+len(a.sent)+len(a.refused) == 0 }

func (a *acks) send(send func(*mqv1.WorkRequest)) {
	// A renewal behind its job's outcome would be refused, and the refusal would be taken for that of the outcome.
	a.unsent = slices.DeleteFunc(a.unsent, func(ack ack) bool { return ack.renewal != nil && ack.renewal.lock.Err() != nil })

	for len(a.unsent) > 0 {
		chunk := a.takeChunk()
		a.lastID++
		request := &mqv1.StreamingAck{CorrelationId: a.lastID}
		byDecision := map[decision]*mqv1.Ack{}
		for _, ack := range chunk {
			if ack.result != nil {
				request.Acks = append(request.Acks, &mqv1.Ack{Action: ack.decision.action, LockTokens: [][]byte{ack.token}, Result: ack.result})
				continue
			}

			message := byDecision[ack.decision]
			if message == nil {
				message = ack.decision.message()
				byDecision[ack.decision] = message
				request.Acks = append(request.Acks, message)
			}
			message.LockTokens = append(message.LockTokens, ack.token)
		}

		a.sent = append(a.sent, chunk)
		send(&mqv1.WorkRequest{Action: &mqv1.WorkRequest_Ack{Ack: request}})
	}
	a.unsent = nil
}

// takeChunk removes the unsent acknowledgements of one request.
func (a *acks) takeChunk() []ack {
	count := 0
	for resultsBytes := 0; count < min(len(a.unsent), maxAckTokens) && resultsBytes < maxAckResultsBytes; count++ {
		resultsBytes += len(a.unsent[count].result)
	}

	chunk := a.unsent[:count:count]
	a.unsent = a.unsent[count:]
	return chunk
}

// answered takes the result of all requests up to one. It calls settled for each acknowledgement that need not be repeated, with
// the error if that was refused.
func (a *acks) answered(result *mqv1.AckResult, settled func(ack, *Error)) {
	failures := map[string]*Error{}
	for _, failure := range result.Failures {
		err := itemError(failure.Error)
		for _, token := range failure.LockTokens {
			failures[string(token)] = err
		}
	}

	for a.isInFlight() && a.lastID-int64(len(a.sent)) < result.CorrelationId {
		for _, ack := range a.sent[0] {
			if err := failures[string(ack.token)]; err != nil && err.Transient {
				a.refused = append(a.refused, ack)
			} else {
				settled(ack, err)
			}
		}
		a.sent = a.sent[1:]
	}
}

func (a *acks) retryRefused() {
	a.unsent = append(a.unsent, a.refused...)
	a.refused = nil
}

// retryAll keeps everything for the next stream. Lock tokens are valid on every broker.
func (a *acks) retryAll() {
	a.unsent = a.all()
	a.sent = nil
	a.refused = nil
}

// heldTokens lists the jobs that must stay locked until their acknowledgements arrive.
func (a *acks) heldTokens() [][]byte {
	var tokens [][]byte
	for _, ack := range a.all() {
		if ack.decision != giveBack && ack.renewal == nil {
			tokens = append(tokens, ack.token)
		}
	}
	return tokens
}

func (a *acks) all() []ack { return slices.Concat(slices.Concat(a.sent...), a.refused, a.unsent) }
