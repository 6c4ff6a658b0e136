package mq

import (
	"context"
	"sync"
	"sync/atomic"
)

// Pending is the result of [Client.SendAsync].
type Pending struct {
	number     uint64
	generation *generation
	done       chan struct{}
	position   Position
	err        *Error
	// isObserved is set once the program has asked for the result, and is therefore responsible for a failure.
	isObserved atomic.Bool
}

// Wait returns when the record is durable or has failed. If ctx ends first, the client keeps trying to store the record.
func (p *Pending) Wait(ctx context.Context) (Position, error) {
	p.isObserved.Store(true)
	select {
	case <-p.done:
	case <-ctx.Done():
	}

	select {
	case <-p.done:
		return p.position, p.err.asError()
	default:
		return Position{}, contextError(ctx, nil).withOutcome(true)
	}
}

// A ledger keeps commits and acknowledgements behind the records that were sent before them.
//
// A handler may send its results without waiting. If its input were committed first, a crash would lose both. The commit
// therefore waits at a barrier, and is not made if one of the handler's sends has failed unobserved.
type ledger struct {
	mu         sync.Mutex
	sendsCount uint64
	// generations has the unsettled sends, oldest first. Only the last one takes new sends, and the first is never empty.
	generations []*generation
	// lastFailure ends a list that only marks refer to, so the garbage collector frees what no handler can be asked about.
	lastFailure *failure
	// unflushed is the failure that the next flush reports.
	unflushed *Pending
}

// A generation counts the sends between two barriers.
type generation struct {
	unsettledCount int
	// settled is closed when this generation and all before it are settled. It is nil until a barrier ends the generation.
	settled chan struct{}
}

type failure struct {
	send *Pending
	next *failure
}

// A mark is the state of the ledger before a handler runs.
type mark struct {
	sendsCount  uint64
	lastFailure *failure
}

// A barrier covers all earlier sends.
type barrier struct {
	sendsCount uint64
	// settled is nil if there is nothing to wait for.
	settled <-chan struct{}
}

func newLedger() *ledger { return &ledger{lastFailure: &failure{}} }

func (l *ledger) add() *Pending {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.generations) == 0 || l.generations[len(l.generations)-1].settled != nil {
		l.generations = append(l.generations, &generation{})
	}
	newest := l.generations[len(l.generations)-1]
	newest.unsettledCount++
	l.sendsCount++
	return &Pending{number: l.sendsCount, generation: newest, done: make(chan struct{})}
}

func (l *ledger) settle(send *Pending, position Position, err *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	send.position = position
	send.err = err
	close(send.done)
	if err != nil && !send.isObserved.Load() {
		l.lastFailure.next = &failure{send: send}
		l.lastFailure = l.lastFailure.next
		if l.unflushed == nil || l.unflushed.isObserved.Load() {
			l.unflushed = send
		}
	}

	send.generation.unsettledCount--
	for len(l.generations) > 0 && l.generations[0].unsettledCount == 0 {
		if settled := l.generations[0].settled; settled != nil {
			close(settled)
		}
		l.generations = l.generations[1:]
	}
}

func (l *ledger) mark() mark {
	l.mu.Lock()
	defer l.mu.Unlock()
	return mark{l.sendsCount, l.lastFailure}
}

func (l *ledger) barrier() barrier {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.generations) == 0 {
		return barrier{sendsCount: l.sendsCount}
	}
	newest := l.generations[len(l.generations)-1]
	if newest.settled == nil {
		newest.settled = make(chan struct{})
	}
	return barrier{l.sendsCount, newest.settled}
}

// pass waits at a barrier, and returns the first unobserved failure among the sends since a mark.
func (l *ledger) pass(from mark, to barrier) *Error {
	if to.settled != nil {
		<-to.settled
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for node := from.lastFailure.next; node != nil; node = node.next {
		if send := node.send; from.sendsCount < send.number && send.number <= to.sendsCount && !send.isObserved.Load() {
			return send.err
		}
	}
	return nil
}

// Flush waits for all records that were sent before. It returns the first failure since the last Flush for which nobody has
// called [Pending.Wait].
func (c *Client) Flush(ctx context.Context) error {
	l := c.ledger
	if settled := l.barrier().settled; settled != nil {
		select {
		case <-settled:
		case <-ctx.Done():
			return contextError(ctx, nil).withOutcome(true)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	failed := l.unflushed
	l.unflushed = nil
	if failed == nil || failed.isObserved.Load() {
		return nil
	}
	return failed.err
}
