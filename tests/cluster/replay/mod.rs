//! Three real brokers answer recorded programs as RabbitMQ and Kafka did. tests/originals/README.md says how the
//! recordings are made.

mod amqp;
mod kafka;
mod polling;
mod recording;
mod report;

use mq_tests::cluster::{BROKERS, Cluster, Port};
use mq_tests::originals::rabbitmq;
use mq_tests::process::scratch;
use recording::{Program, Protocol, Step};
use serde_json::{Value, json};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// How many programs run at a time.
const THREADS: usize = 8;

#[test]
fn amqp_programs_get_the_answers_of_rabbitmq() {
    replay_all(Protocol::Amqp);
}

#[test]
fn users_may_do_what_rabbitmq_allows() {
    let dir = scratch();
    let mut broker = Cluster::of(dir.path(), 1);
    broker.listen(&[Port::Amqp, Port::Http]);
    broker.start_all();
    rabbitmq::enforce_in(&broker);
    for program in recording::read(Protocol::Access) {
        replay(&broker, Protocol::Access, &program).unwrap_or_else(|report| panic!("{report}"));
    }
}

#[test]
fn kafka_programs_get_the_answers_of_kafka() {
    replay_all(Protocol::Kafka);
}

#[test]
fn a_changed_answer_fails_and_is_reported() {
    with_brokers(|cluster| {
        assert_change_fails(cluster, Protocol::Amqp, "/reply/1/message/body");
        // The size of the first record that a fetch returns.
        assert_change_fails(cluster, Protocol::Kafka, "/2/0/2");
    });
}

/// Runs a test against three new brokers, which must outlive it.
fn with_brokers(test: impl FnOnce(&Cluster)) {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.listen(&[Port::Amqp, Port::Kafka]);
    cluster.start_all();
    test(&cluster);
    cluster.wait_until_ready();
}

fn replay_all(protocol: Protocol) {
    let programs = recording::read(protocol);
    with_brokers(|cluster| {
        std::thread::scope(|scope| {
            for share in programs.chunks(programs.len().div_ceil(THREADS)) {
                scope.spawn(move || {
                    for program in share {
                        replay(cluster, protocol, program).unwrap_or_else(|report| panic!("{report}"));
                    }
                });
            }
        });
    });

    let steps_count: usize = programs.iter().map(|program| program.steps.len()).sum();
    println!("{protocol:?}: {} programs with {steps_count} steps", programs.len());
}

/// Runs a program on its own connections. The error is the report of the first difference.
fn replay(cluster: &Cluster, protocol: Protocol, program: &Program) -> Result<(), String> {
    let prefix = format!("replay-{}-", program.seed);
    match protocol {
        Protocol::Access => {
            let [amqp, http] = [Port::Amqp, Port::Http].map(|port| cluster.addresses(port)[0]);
            let mut session = amqp::access::Session::new(amqp, http, program.seed);
            compare(program, &mut |step| session.perform(step))
        }
        Protocol::Amqp => {
            let mut session =
                amqp::Session::new(cluster.addresses(Port::Amqp)[program.seed % BROKERS], prefix);
            compare(program, &mut |step| session.perform(step))
        }
        Protocol::Kafka => {
            let mut session = kafka::Session::new(&cluster.addresses(Port::Kafka), prefix);
            compare(program, &mut |step| session.perform(step))
        }
    }
}

fn compare(program: &Program, perform: &mut dyn FnMut(&Step) -> Value) -> Result<(), String> {
    for (index, step) in program.steps.iter().enumerate() {
        // A client panics at a broken connection or frame. The report adds the steps that led there.
        let answer = catch_unwind(AssertUnwindSafe(|| perform(step))).ok();
        if answer.as_ref() != Some(step.expected()) {
            return Err(report::describe(program, index, answer.as_ref()));
        }
    }
    Ok(())
}

/// Changes the first recorded value at this JSON pointer, in memory. The replay must fail exactly there.
fn assert_change_fails(cluster: &Cluster, protocol: Protocol, pointer: &str) {
    let has_value = |step: &Step| step.intended.is_none() && step.original.pointer(pointer).is_some();
    for mut program in recording::read(protocol) {
        let Some(index) = program.steps.iter().position(has_value) else { continue };
        let step = &mut program.steps[index];
        let value = step.original.pointer_mut(pointer).expect("the step has the value");
        let recorded = std::mem::replace(value, json!("changed"));
        step.settle_limit = Duration::from_millis(100);

        let report = replay(cluster, protocol, &program).expect_err("the replay must notice the change");
        assert!(report.starts_with(&format!("seed {} differs at step {index}:", program.seed)), "{report}");
        assert!(
            report.contains(&format!("at {pointer}: expected \"changed\", mq has {recorded}")),
            "{report}"
        );
        return;
    }
    panic!("no recorded answer has a value at {pointer}");
}
