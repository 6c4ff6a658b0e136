package mq.client.tracing;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import io.opentelemetry.context.propagation.TextMapPropagator;
import mq.client.HandlerHook;
import mq.client.Incoming;
import mq.client.Message;
import mq.client.Outgoing;
import mq.client.Position;
import mq.client.PostponeException;
import mq.client.SendHook;

/**
 * Both hooks for OpenTelemetry. A trace continues from a sender to its handlers through the W3C
 * header traceparent. Only this class needs opentelemetry-api, which the program must provide.
 */
public final class Tracing implements SendHook, HandlerHook {
  private static final TextMapGetter<Message> HEADERS =
      new TextMapGetter<>() {
        @Override
        @SuppressWarnings("deprecation") // the propagators of Jaeger and OpenTracing call it
        public Iterable<String> keys(Message message) {
          return message.headers().stream().map(Message.Header::key).toList();
        }

        @Override
        public String get(Message message, String key) {
          return message.header(key);
        }
      };

  private final Tracer tracer;
  private final TextMapPropagator propagator;

  /** Uses the program's propagators too, for example that of baggage. */
  public Tracing(OpenTelemetry telemetry) {
    tracer = telemetry.getTracer("mq-client");
    propagator =
        TextMapPropagator.composite(
            W3CTraceContextPropagator.getInstance(),
            telemetry.getPropagators().getTextMapPropagator());
  }

  @Override
  public void beforeSend(Outgoing outgoing) {
    Context parent = Context.current();
    // A message that is forwarded outside a span, such as a dead letter, stays in its trace.
    if (!Span.current().getSpanContext().isValid()) {
      parent = propagator.extract(parent, outgoing.message(), HEADERS);
    }

    Span span = describe("send", outgoing.topic(), SpanKind.PRODUCER).setParent(parent).startSpan();
    propagator.inject(parent.with(span), outgoing, Outgoing::setHeader);
    outgoing.whenComplete(
        (position, error) -> {
          if (error == null) {
            setPosition(span, position);
          } else {
            setError(span, error);
          }
          span.end();
        });
  }

  @Override
  public void around(Incoming incoming, Next handler) throws Exception {
    Position position = incoming.message().position();
    Context parent = propagator.extract(Context.root(), incoming.message(), HEADERS);
    Span span =
        describe("process", position.topic(), SpanKind.CONSUMER)
            .setParent(parent)
            .setAttribute("messaging.consumer.group.name", incoming.group())
            .startSpan();
    setPosition(span, position);

    Scope scope = parent.with(span).makeCurrent();
    try (scope) {
      handler.run();
    } catch (Exception | Error error) {
      if (!(error instanceof PostponeException)) {
        setError(span, error);
      }
      throw error;
    } finally {
      span.end();
    }
  }

  private SpanBuilder describe(String operation, String topic, SpanKind kind) {
    return tracer
        .spanBuilder(operation + " " + topic)
        .setSpanKind(kind)
        .setAttribute("messaging.system", "mq")
        .setAttribute("messaging.operation.name", operation)
        .setAttribute("messaging.operation.type", operation)
        .setAttribute("messaging.destination.name", topic);
  }

  private static void setPosition(Span span, Position position) {
    span.setAttribute("messaging.destination.partition.id", Integer.toString(position.partition()));
    span.setAttribute("messaging.mq.offset", position.offset());
  }

  private static void setError(Span span, Throwable error) {
    span.recordException(error);
    span.setStatus(StatusCode.ERROR);
  }
}
