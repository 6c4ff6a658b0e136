package mq

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	// tickInterval is how often consumers and workers repeat failed requests and check their deadlines.
	tickInterval = 100 * time.Millisecond
	// closeTimeout limits the wait for the last commits and acknowledgements. Without a stream, a session ends after as long.
	closeTimeout = 10 * time.Second
)

var errSilent = errors.New("the broker has stopped responding")

// A stream is one attempt of a bidirectional call. Its owner selects on responses, and opens another when that is closed.
type stream[Request, Response any] struct {
	responses chan *Response
	// err says why the stream has ended, once responses is closed. A regular end is a transient error too.
	err *Error
	// opened is closed when the first request has been sent.
	opened chan struct{}
	// call may be used once opened is closed or a response has arrived.
	call   grpc.ClientStream
	retry  *retry
	cancel context.CancelCauseFunc
}

// openStream returns at once. The stream owns retry until it has ended. headers are pairs of name and value.
func openStream[Request, Response any](retry *retry, method string, first *Request, headers ...string) *stream[Request, Response] {
	ctx, cancel := context.WithCancelCause(metadata.AppendToOutgoingContext(retry.client.lifetime, headers...))
	retry.connection.Store(nil)
	s := &stream[Request, Response]{responses: make(chan *Response), opened: make(chan struct{}), retry: retry, cancel: cancel}
	go func() {
		defer cancel(nil)
		defer close(s.responses)
		s.err = s.receive(ctx, retry, method, first)
	}()
	return s
}

func (s *stream[Request, Response]) receive(ctx context.Context, retry *retry, method string, first *Request) *Error {
	retry.wait(ctx) // if ctx has ended, opening fails
	call, refused := retry.newStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if refused != nil {
		return refused
	}
	s.call = call
	s.send(first)
	close(s.opened)

	address := retry.client.brokers[retry.broker].address
	for {
		response := new(Response)
		err := call.RecvMsg(response)
		switch {
		case err != nil && context.Cause(ctx) == errSilent:
			return retry.failed(&Error{Reason: errUnavailable, Message: address + ": " + errSilent.Error(), Transient: true, isSilence: true})
		case errors.Is(err, io.EOF) || (err != nil && ctx.Err() != nil && retry.client.lifetime.Err() == nil):
			retry.pause = minPause
			return &Error{Reason: errUnavailable, Message: address + ": the stream has ended", Transient: true}
		case err != nil:
			return retry.failed(statusError(address, err, call.Trailer(), false))
		}

		retry.succeeded()
		select {
		case s.responses <- response:
		case <-ctx.Done():
		}
	}
}

// send ignores failures, which also end the responses.
func (s *stream[Request, Response]) send(request *Request) { _ = s.call.SendMsg(request) }

// halfClose makes the broker end the stream after it has carried out all requests. Cancelling could discard the last ones.
func (s *stream[Request, Response]) halfClose() { _ = s.call.CloseSend() }

// hasDialed is false while the stream pauses or waits for a token, when silence is not the broker's fault.
func (s *stream[Request, Response]) hasDialed() bool { return s.retry.connection.Load() != nil }

// dropSilent ends the stream, so that the next one goes to another broker, or at least over another connection.
func (s *stream[Request, Response]) dropSilent() {
	if connection := s.retry.connection.Load(); connection != nil {
		connection.retire()
	}
	s.cancel(errSilent)
}

// channel returns the responses, or nil for a nil stream, which a select then ignores.
func (s *stream[Request, Response]) channel() <-chan *Response {
	if s == nil {
		return nil
	}
	return s.responses
}

// abandon cancels a stream, which may be nil, and waits for its goroutine.
func (s *stream[Request, Response]) abandon() {
	if s != nil {
		s.cancel(nil)
		for range s.responses {
		}
	}
}
