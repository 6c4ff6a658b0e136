package mq

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	mqv1 "mq/v1"
)

// A Reason is a name from mq's error reference, or a gRPC code such as UNAVAILABLE if no broker has responded. Test for one
// with errors.Is(err, mq.ErrUnknownTopic), or errors.Is(err, mq.Reason("DISK_FULL")) if it has no constant.
type Reason string

func (r Reason) Error() string { return string(r) }

// The reasons that programs most often handle.
const (
	ErrInvalidRequest   Reason = "INVALID_REQUEST"
	ErrUnauthenticated  Reason = "UNAUTHENTICATED"
	ErrForbidden        Reason = "FORBIDDEN"
	ErrUnknownTopic     Reason = "UNKNOWN_TOPIC"
	ErrUnknownSchedule  Reason = "UNKNOWN_SCHEDULE"
	ErrTooLarge         Reason = "BATCH_TOO_LARGE"
	ErrQueueFull        Reason = "QUEUE_FULL"
	ErrOffsetOutOfRange Reason = "OFFSET_OUT_OF_RANGE"
	// ErrLockLost means that a job is no longer locked for its handler.
	ErrLockLost Reason = "LOCK_LOST"
	// ErrJobNotPending means that a job cannot be rescheduled, because it is running, has ended or is unknown.
	ErrJobNotPending Reason = "JOB_NOT_PENDING"
	// ErrOutcomeUnknown matches every error after which the records may have been stored, whatever its own reason.
	ErrOutcomeUnknown Reason = "OUTCOME_UNKNOWN"
	// ErrClosed means that the client was closed.
	ErrClosed Reason = "CLOSED"
)

const (
	errTopicExists      Reason = "TOPIC_EXISTS"
	errNoLeader         Reason = "NO_LEADER"
	errUnknownMember    Reason = "UNKNOWN_MEMBER"
	errFencedEpoch      Reason = "FENCED_EPOCH"
	errUnknownProducer  Reason = "UNKNOWN_PRODUCER"
	errOutOfOrder       Reason = "OUT_OF_ORDER_SEQUENCE"
	errSessionExpired   Reason = "SESSION_EXPIRED"
	errResponsesNotRead Reason = "RESPONSES_NOT_READ"
	errTokenFailed      Reason = "TOKEN_FAILED"
	errUnavailable      Reason = "UNAVAILABLE"
	errDeadlineExceeded Reason = "DEADLINE_EXCEEDED"
	errCancelled        Reason = "CANCELLED"
)

// Error describes a failed call.
type Error struct {
	Reason  Reason
	Message string
	// Transient errors may go away by themselves. The client has already retried until its timeout.
	Transient bool
	// OutcomeUnknown is set if an attempt may have been carried out.
	OutcomeUnknown bool

	retryAfter time.Duration
	// isSilence is set if no broker has responded.
	isSilence bool
	cause     error
}

func (e *Error) Error() string {
	if e.OutcomeUnknown {
		return fmt.Sprintf("mq: %s (%s); an attempt may have been carried out", e.Message, e.Reason)
	}
	return fmt.Sprintf("mq: %s (%s)", e.Message, e.Reason)
}

// Is compares the error with a [Reason].
func (e *Error) Is(target error) bool {
	if target == ErrOutcomeUnknown {
		return e.OutcomeUnknown
	}
	return target == e.Reason
}

// Unwrap returns the error of the context or of the token function, or the signal of a job, if that is the cause.
func (e *Error) Unwrap() error { return e.cause }

// withOutcome returns a copy that speaks for all attempts. A refusal says nothing about the attempts before it.
func (e *Error) withOutcome(isUnknown bool) *Error {
	result := *e
	result.OutcomeUnknown = isUnknown
	return &result
}

// asError avoids the non-nil interface that a nil *Error would become.
func (e *Error) asError() error {
	if e == nil {
		return nil
	}
	return e
}

func (e *Error) isLostMembership() bool {
	return e.Reason == errUnknownMember || e.Reason == errFencedEpoch
}

func (e *Error) isStaleProducer() bool {
	return e.Reason == errUnknownProducer || e.Reason == errOutOfOrder || e.Reason == errFencedEpoch
}

// mayBeTooMuch is true if a part of the refused records may be accepted. Some limits on a call's size give INVALID_REQUEST.
func (e *Error) mayBeTooMuch() bool {
	return e.Reason == ErrTooLarge || e.Reason == ErrInvalidRequest
}

func invalid(format string, arguments ...any) *Error {
	return &Error{Reason: ErrInvalidRequest, Message: fmt.Sprintf(format, arguments...)}
}

func closedError() *Error {
	return &Error{Reason: ErrClosed, Message: "the client is closed"}
}

// contextError describes a context that has ended. If a request had failed before, last says why.
func contextError(ctx context.Context, last *Error) *Error {
	result := &Error{Reason: errCancelled, Message: ctx.Err().Error(), cause: ctx.Err()}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		result.Reason = errDeadlineExceeded
	}
	if last != nil {
		result.Message += ", after: " + last.Message
		result.OutcomeUnknown = last.OutcomeUnknown
	}
	return result
}

func refusal(reason Reason, message string, isRetriable bool, retryAfterMs int) *Error {
	// Every request of this package except RunSchedule is safe to repeat, so these reasons are transient too.
	isRepeatable := reason == ErrOutcomeUnknown || reason == errSessionExpired || reason == errResponsesNotRead
	return &Error{
		Reason:         reason,
		Message:        message,
		Transient:      isRetriable || isRepeatable,
		OutcomeUnknown: reason == ErrOutcomeUnknown,
		retryAfter:     time.Duration(retryAfterMs) * time.Millisecond,
	}
}

func itemError(item *mqv1.ItemError) *Error {
	reason := Reason(strings.TrimPrefix(item.Reason.String(), "ERROR_REASON_"))
	return refusal(reason, item.Message, item.Retriable, int(item.RetryAfterMs))
}

// statusError converts the error of a gRPC call. Without mq's trailers, it comes from the transport or from a proxy.
func statusError(address string, err error, trailers metadata.MD, wasSent bool) *Error {
	failed := status.Convert(err)
	trailer := func(name string) string { return strings.Join(trailers.Get(name), "") }
	if reason := trailer("mq-reason"); reason != "" {
		retryAfterMs, _ := strconv.Atoi(trailer("mq-retry-after-ms"))
		return refusal(Reason(reason), failed.Message(), trailer("mq-retriable") == "true", retryAfterMs)
	}

	result := &Error{Reason: Reason(code.Code(failed.Code()).String()), Message: address + ": " + failed.Message()}
	switch failed.Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown, codes.Internal, codes.Canceled:
		result.Transient = true
		result.isSilence = true
		result.OutcomeUnknown = wasSent
	}
	return result
}
