//! OpenTelemetry in the Rust driver. The hooks need only its API. Its SDK is no dependency of the workspace (see Cargo.toml), so
//! this file has the two parts of it that the scenario needs: root spans, and the W3C propagator.

use mq_client::{HandlerHook, Options, SendHook};
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator, text_map_propagator::FieldIter};
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
use opentelemetry::{Context, global::set_text_map_propagator};

pub(super) fn set_up(options: &mut Options) {
    // These lines are those of the manual.
    use opentelemetry::{context::FutureExt, global::get_text_map_propagator as propagator};
    options.send_hook = Some(SendHook::new(|send| propagator(|it| it.inject(&mut send.headers))));
    options.handler_hook = Some(HandlerHook::new(|received, handling| {
        Box::pin(handling.with_context(propagator(|it| it.extract(&received.text_headers()))))
    }));

    set_text_map_propagator(TraceParent);
}

pub(super) fn new_root() -> Context {
    with_span(&Context::new(), TraceId::from(rand::random::<u128>()), SpanId::from(rand::random::<u64>()))
}

pub(super) fn current_id() -> String {
    Context::current().span().span_context().trace_id().to_string()
}

fn with_span(context: &Context, trace_id: TraceId, span_id: SpanId) -> Context {
    context.with_remote_span_context(SpanContext::new(
        trace_id,
        span_id,
        TraceFlags::SAMPLED,
        true,
        TraceState::NONE,
    ))
}

#[derive(Debug)]
struct TraceParent;

impl TextMapPropagator for TraceParent {
    fn inject_context(&self, context: &Context, injector: &mut dyn Injector) {
        let span = context.span().span_context().clone();
        if span.is_valid() {
            injector.set("traceparent", format!("00-{}-{}-01", span.trace_id(), span.span_id()));
            // The SDK also sets this header when it is empty.
            injector.set("tracestate", String::new());
        }
    }

    fn extract_with_context(&self, context: &Context, extractor: &dyn Extractor) -> Context {
        let parts = Vec::from_iter(extractor.get("traceparent").unwrap_or_default().split('-'));
        let [_, trace_id, span_id, _] = parts[..] else { return context.clone() };
        with_span(
            context,
            TraceId::from_hex(trace_id).expect("it is hex"),
            SpanId::from_hex(span_id).expect("it is hex"),
        )
    }

    fn fields(&self) -> FieldIter<'_> {
        FieldIter::new(&[])
    }
}
