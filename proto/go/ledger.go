package mq

import (
	"context"
	"sync"
)

// Pending is the result of [Client.SendAsync].
type Pending struct {
	ledger     *ledger
	generation *generation
	topic      string
	sender     sender
	done       chan struct{}
	position   Position
	err        *Error

	// isObserved is set once the program has asked for the result, and is therefore responsible for a failure. The ledger's
	// mutex guards it, and also failure, which counts the send while it has failed unobserved.
	isObserved bool
	failure    *failure
}

// Wait returns when the record is durable or has failed. If ctx ends first, the client keeps trying to store the record.
func (p *Pending) Wait(ctx context.Context) (Position, error) {
	p.ledger.observe(p)
	return p.await(ctx)
}

func (p *Pending) await(ctx context.Context) (Position, error) {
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

// A ledger has the unsettled sends of one owner, and the failures that the owner has not been told of.
//
// A handler may send its results without waiting. If its input were committed first, a crash would lose both. Each call of a
// handler therefore has a ledger, which the commit waits for. The client's ledger has the sends outside handlers.
type ledger struct {
	mu sync.Mutex
	// generations has the unsettled sends, oldest first. Only the last one takes new sends, and the first is never empty.
	generations []*generation
	failures    failures
	// hasEnded is set when the handler has returned.
	hasEnded bool
}

// A generation counts the sends between two barriers.
type generation struct {
	unsettledCount int
	// settled is closed when this generation and all before it are settled. It is nil until a barrier ends the generation.
	settled chan struct{}
}

// ledgerKey finds a handler's ledger in its context.
type ledgerKey struct{}

// A handlerContext makes a handler the owner of the sends that are made with it.
type handlerContext struct {
	context.Context
	ledger ledger
}

func (h *handlerContext) Value(key any) any {
	if key == (ledgerKey{}) {
		return &h.ledger
	}
	return h.Context.Value(key)
}

// lockHandlerLedger returns the locked ledger of the running handler that ctx belongs to, or else nil.
func lockHandlerLedger(ctx context.Context) *ledger {
	l, ok := ctx.Value(ledgerKey{}).(*ledger)
	if !ok {
		return nil
	}

	l.mu.Lock()
	if l.hasEnded {
		l.mu.Unlock()
		return nil
	}
	return l
}

// newPending enters a send in its owner's ledger.
func (c *Client) newPending(ctx context.Context, topic string, isObserved bool) *Pending {
	send := &Pending{topic: topic, done: make(chan struct{}), isObserved: isObserved}
	l := lockHandlerLedger(ctx)
	if l == nil {
		if !isObserved {
			send.sender = senderOf(ctx)
		}
		l = &c.ledger
		l.mu.Lock()
		l.failures.noteSend(send.sender)
	}
	defer l.mu.Unlock()

	if len(l.generations) == 0 || l.generations[len(l.generations)-1].settled != nil {
		l.generations = append(l.generations, &generation{})
	}
	send.ledger = l
	send.generation = l.generations[len(l.generations)-1]
	send.generation.unsettledCount++
	return send
}

func (l *ledger) observe(send *Pending) {
	l.mu.Lock()
	defer l.mu.Unlock()

	send.isObserved = true
	if send.failure != nil {
		l.failures.withdraw(send.failure)
		send.failure = nil
	}
}

func (l *ledger) isObserved(send *Pending) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return send.isObserved
}

func (l *ledger) settle(send *Pending, position Position, err *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	send.position = position
	send.err = err
	close(send.done)
	if err != nil && !send.isObserved {
		send.failure = l.failures.add(send)
	}

	send.generation.unsettledCount--
	for len(l.generations) > 0 && l.generations[0].unsettledCount == 0 {
		if settled := l.generations[0].settled; settled != nil {
			close(settled)
		}
		l.generations = l.generations[1:]
	}
}

// barrier returns a channel that is closed when all earlier sends are settled, or nil if they are. The caller holds mu.
func (l *ledger) barrier() <-chan struct{} {
	if len(l.generations) == 0 {
		return nil
	}
	newest := l.generations[len(l.generations)-1]
	if newest.settled == nil {
		newest.settled = make(chan struct{})
	}
	return newest.settled
}

// end leaves later sends to the client. It returns true if a send is unsettled or has failed, so that outcome must be called.
func (l *ledger) end() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasEnded = true
	return len(l.generations) > 0 || !l.failures.isEmpty()
}

// outcome waits for all earlier sends, and returns the first failure that nobody has been told of.
func (l *ledger) outcome() *Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaitBarrier(context.Background())
	return l.failures.report(sender{})
}

// awaitBarrier releases mu while it waits, and returns false if ctx ends first.
func (l *ledger) awaitBarrier(ctx context.Context) bool {
	settled := l.barrier()
	if settled == nil {
		return true
	}

	l.mu.Unlock()
	defer l.mu.Lock()
	select {
	case <-settled:
		return true
	case <-ctx.Done():
		return false
	}
}

// Flush waits for earlier sends, and returns the first of their failures for which nobody has called [Pending.Wait]. It
// returns a failure to its sender only once.
//
// With a handler's context, Flush covers the sends of that handler. Otherwise it waits for all sends outside handlers, and
// returns the failures of the calling goroutine. It also answers for helper goroutines: for those whose context has the same
// Done channel as ctx, or for all if the caller has not called SendAsync since its last Flush.
func (c *Client) Flush(ctx context.Context) error {
	var caller sender
	l := lockHandlerLedger(ctx)
	if l == nil {
		caller = senderOf(ctx)
		l = &c.ledger
		l.mu.Lock()
	}
	defer l.mu.Unlock()

	l.failures.noteFlushing(caller, true)
	isSettled := l.awaitBarrier(ctx)
	l.failures.noteFlushing(caller, false)
	if !isSettled {
		return contextError(ctx, nil).withOutcome(true)
	}
	return l.failures.report(caller).asError()
}
