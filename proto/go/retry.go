package mq

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

const (
	minPause = 20 * time.Millisecond
	// A worker's session outlives its stream by 10 s, in which every broker should be tried.
	maxPause = 500 * time.Millisecond
	// maxRetryAfter limits the pause that a broker may ask for.
	maxRetryAfter = 5 * time.Second
	// firstAttemptTimeout finds a broker that hangs. It doubles each time that it passes, for slow networks.
	firstAttemptTimeout = 10 * time.Second
)

// A retry chooses the broker and the pause for each attempt of one request, stream, lane or keyed call.
//
// It moves on after every transient error, since the broker may be cut off from its peers. The client's other requests follow
// only if the broker was silent or another one has succeeded. One unavailable partition therefore does not keep sending them
// to a dead broker.
type retry struct {
	client *Client
	// broker is an index in Client.brokers, and is valid once hasFailed is set or an attempt has begun.
	broker    int32
	hasFailed bool
	pause     time.Duration
	timeout   time.Duration
	// isLongLived keeps unary calls off the connection for sends. Streams never use that.
	isLongLived bool
	// isAtMostOnce ends the attempts as soon as one may have been carried out.
	isAtMostOnce bool
	// connection is that of the latest stream, from when that begins to open. Other goroutines may read it.
	connection atomic.Pointer[connection]
}

func (c *Client) newRetry() *retry {
	return &retry{client: c, timeout: c.firstTimeout()}
}

func (c *Client) firstTimeout() time.Duration { return min(firstAttemptTimeout, c.config.Timeout/2) }

// newLongRetry is for calls that a broker may hold for long.
func (c *Client) newLongRetry() *retry {
	retry := c.newRetry()
	retry.isLongLived = true
	return retry
}

// call repeats a request until it succeeds, fails for good, or Config.Timeout has passed.
func (c *Client) call(ctx context.Context, method string, request, response any) *Error {
	return c.newRetry().call(ctx, method, request, response)
}

func (r *retry) call(ctx context.Context, method string, request, response any) *Error {
	limited, cancel := context.WithTimeout(ctx, r.client.config.Timeout)
	defer cancel()

	attempt := func() *Error { return r.attempt(limited, method, request, response) }
	return r.repeat(ctx, limited, attempt(), attempt)
}

// repeat continues after a first attempt with the result err. limited is the caller's ctx with the client's timeout.
func (r *retry) repeat(ctx, limited context.Context, err *Error, attempt func() *Error) *Error {
	for isInDoubt := false; err != nil; err = attempt() {
		isInDoubt = isInDoubt || err.OutcomeUnknown
		err = err.withOutcome(isInDoubt)

		if !err.Transient {
			return err
		}
		isFinal := isInDoubt && r.isAtMostOnce
		if isFinal || !r.wait(limited) || limited.Err() != nil {
			if ctx.Err() != nil {
				return contextError(ctx, err)
			}
			return err
		}
	}
	return nil
}

func (r *retry) attempt(ctx context.Context, method string, request, response any) *Error {
	ctx, cancel := context.WithTimeout(withoutValues{ctx}, r.timeout)
	defer cancel()
	return r.invoke(ctx, method, request, response)
}

func (r *retry) invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) *Error {
	err := r.exchange(ctx, method, request, response, options...)
	if err == nil {
		r.succeeded()
	}
	return err
}

// exchange is invoke for a response whose items may have failed. After a response, the caller calls succeeded or failed.
func (r *retry) exchange(ctx context.Context, method string, request, response any, options ...grpc.CallOption) *Error {
	ctx, broker, refused := r.begin(ctx)
	if refused != nil {
		return r.failed(refused)
	}

	conn := broker.calls
	if r.isLongLived {
		leased, refused := broker.lease()
		if refused != nil {
			return r.failed(refused)
		}
		defer leased.release()
		conn = leased.ClientConn
	}

	var trailers metadata.MD
	var reached peer.Peer
	options = append([]grpc.CallOption{grpc.Trailer(&trailers), grpc.Peer(&reached)}, options...)
	if err := conn.Invoke(ctx, method, request, response, options...); err != nil {
		return r.failed(statusError(broker.address, err, trailers, reached.Addr != nil))
	}
	return nil
}

func (r *retry) newStream(ctx context.Context, kind *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, *Error) {
	ctx, broker, refused := r.begin(ctx)
	if refused != nil {
		return nil, r.failed(refused)
	}

	leased, refused := broker.lease()
	if refused != nil {
		return nil, r.failed(refused)
	}
	r.connection.Store(leased)

	release := sync.OnceFunc(leased.release)
	options = append([]grpc.CallOption{grpc.OnFinish(func(error) { release() })}, options...)
	stream, err := leased.NewStream(ctx, kind, method, options...)
	if err != nil {
		release()
		return nil, r.failed(statusError(broker.address, err, nil, false))
	}
	return stream, nil
}

func (r *retry) begin(ctx context.Context) (context.Context, *broker, *Error) {
	if !r.hasFailed {
		r.broker = r.client.preferred.Load()
	}
	ctx, err := r.client.authorize(ctx)
	return ctx, r.client.brokers[r.broker], err
}

func (r *retry) succeeded() {
	if r.hasFailed {
		r.client.preferred.Store(r.broker)
	}
	r.hasFailed = false
	r.pause = 0
}

// noteFailure turns the client away from a silent broker, and returns the error to act on.
func (c *Client) noteFailure(broker int32, err *Error) *Error {
	if c.lifetime.Err() != nil {
		return closedError().withOutcome(err.OutcomeUnknown)
	}
	if err.isSilence {
		c.preferred.CompareAndSwap(broker, c.brokerAfter(broker))
	}
	return err
}

func (c *Client) brokerAfter(broker int32) int32 { return (broker + 1) % int32(len(c.brokers)) }

// failedAt is failed for an attempt that an outbox has made.
func (r *retry) failedAt(broker int32, err *Error) *Error {
	r.broker = broker
	return r.failed(err)
}

// failed prepares the next attempt, and returns the error to act on.
func (r *retry) failed(err *Error) *Error {
	if err = r.client.noteFailure(r.broker, err); !err.Transient {
		return err
	}

	r.broker = r.client.brokerAfter(r.broker)
	r.hasFailed = true

	r.pause = min(max(2*r.pause, minPause), maxPause)
	// A broker that stops asks for a long pause, which another broker does not need.
	if err.Reason != errNoLeader {
		r.pause = max(r.pause, min(err.retryAfter, maxRetryAfter))
	}
	if err.Reason == errDeadlineExceeded {
		r.timeout = min(2*r.timeout, r.client.config.Timeout)
	}
	return err
}

// wait pauses before the next attempt, and returns false if ctx ends first.
func (r *retry) wait(ctx context.Context) bool {
	if r.pause == 0 {
		return ctx.Err() == nil
	}
	return sleep(ctx, r.pause+rand.N(r.pause/4))
}

func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-time.After(duration):
		return true
	case <-ctx.Done():
		return false
	}
}
