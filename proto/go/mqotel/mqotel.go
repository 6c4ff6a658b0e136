// Package mqotel continues OpenTelemetry traces from a producer to its workers and consumers, in the W3C header traceparent.
//
// It is a module of its own, so that the client does not depend on OpenTelemetry.
package mqotel

import (
	"context"
	"errors"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"mq"
)

const scope = "mq/mqotel"

// The global propagator does nothing unless the program sets it, which would silently break every trace.
var propagator propagation.TraceContext

// SendHook is an [mq.SendHook] that records a span for each record, with the global tracer provider.
func SendHook(ctx context.Context, topic string, record *mq.Record) func(mq.Position, error) {
	// Outside a span, a record that is passed on stays in its trace, as the results of Process do.
	if !trace.SpanContextFromContext(ctx).IsValid() {
		ctx = propagator.Extract(ctx, carrier{record})
	}
	ctx, span := start(ctx, "send", topic, trace.SpanKindProducer)
	propagator.Inject(ctx, carrier{record})

	return func(position mq.Position, err error) {
		defer span.End()
		if err != nil {
			setError(span, err)
		} else {
			setPosition(span, position)
		}
	}
}

// HandlerHook is an [mq.HandlerHook] that runs each handler in a span, whose parent is the span of the send.
func HandlerHook(ctx context.Context, group string, record mq.Record, handle func(context.Context) error) error {
	ctx, span := start(propagator.Extract(ctx, carrier{&record}), "process", record.Topic, trace.SpanKindConsumer)
	defer span.End()
	span.SetAttributes(attribute.String("messaging.consumer.group.name", group))
	setPosition(span, record.Position)

	err := handle(ctx)
	if err != nil && !errors.Is(err, mq.ErrPostponed) {
		setError(span, err)
	}
	return err
}

func start(ctx context.Context, operation, topic string, kind trace.SpanKind) (context.Context, trace.Span) {
	return otel.Tracer(scope).Start(ctx, operation+" "+topic, trace.WithSpanKind(kind), trace.WithAttributes(
		attribute.String("messaging.system", "mq"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", topic),
	))
}

func setPosition(span trace.Span, position mq.Position) {
	span.SetAttributes(
		attribute.String("messaging.destination.partition.id", strconv.Itoa(position.Partition)),
		attribute.Int64("messaging.mq.offset", position.Offset),
	)
}

func setError(span trace.Span, err error) {
	span.RecordError(err)
	span.SetStatus(codes.Error, err.Error())
}

// A carrier lets a propagator read and write the headers of a record.
type carrier struct{ record *mq.Record }

func (c carrier) Get(key string) string { return string(c.record.Header(key)) }
func (c carrier) Set(key, value string) { c.record.SetHeader(key, []byte(value)) }

func (c carrier) Keys() []string {
	var keys []string
	for _, header := range c.record.Headers {
		keys = append(keys, header.Key)
	}
	return keys
}
