//! What the unit tests of the node and of the broker need: the lines that their code logs, and a view to vary.

use mq_broker::PartitionView;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Offset, ReplicaId, Term};
use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::Once;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// The first replica on this broker.
pub fn replica_on(broker: u32) -> ReplicaId {
    ReplicaId::new(BrokerId(broker), 1)
}

/// Broker 1's view of an empty partition whose leader is on the broker `leader`.
pub fn view(leader: Option<u32>, serving: bool) -> PartitionView {
    PartitionView {
        archive: Default::default(),
        replica: replica_on(1),
        leader: leader.map(replica_on),
        term: Term(1),
        serving,
        health: ReplicaHealth::Sound,
        log_start: Offset(0),
        high_watermark: Offset(0),
        last_stable: Offset(0),
        outcomes: Default::default(),
        size_bytes: 0,
        caught_up: true,
        leader_changed_at_ms: 0,
        log_end: None,
        completeness: Default::default(),
        members: [].into(),
    }
}

/// What `act` logs on this thread: a line `LEVEL message field=value` for each event.
pub fn logged<T>(act: impl FnOnce() -> T) -> String {
    // One subscriber for all threads: `tracing` remembers for the whole process whether anybody listens to a
    // statement, so a test without a subscriber could silence it for the others.
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| tracing::subscriber::set_global_default(Recorder).expect("there is no other one"));
    tracing::callsite::rebuild_interest_cache();
    LINES.take();
    act();
    LINES.take().join("\n")
}

thread_local! {
    static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

struct Recorder;

impl Subscriber for Recorder {
    fn event(&self, event: &Event<'_>) {
        let mut words = vec![event.metadata().level().to_string()];
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => words.push(format!("{value:?}")),
            name => words.push(format!("{name}={value:?}")),
        });
        LINES.with_borrow_mut(|lines| lines.push(words.join(" ")));
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
