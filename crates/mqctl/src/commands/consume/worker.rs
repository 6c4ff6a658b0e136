//! `mqctl consume --queue`: prints records of a queue or runs a command for each, and acknowledges them.

use std::{pin::pin, time::Duration};

use mq_client::{
    QueueConsumer, QueueEvent, QueueOptions,
    v1::{Ack, AckAction, LockedRecords},
};

use super::{
    Handler,
    destination::Destination,
    exec::{Executor, Outcome},
    printer::Printer,
    until_stopped,
};
use crate::{
    cli::Consume,
    commands::queue::{groups_on, warn_of_similar_queue},
    exit::Exit,
    output::{counted, print_message},
    session::Session,
};

/// The most records that are held at once, if the reader of stdout is fast enough for them.
const PREFETCH_COUNT: u32 = 1_000;
/// The most bytes of records that are printed and accepted together; a pipe holds as much. While stdout is blocked,
/// only these are kept from other workers.
const PRINTED_BYTES_MAX: usize = 64 << 10;
const NOT_CLOSED: &str = "mqctl: ended before the last acks; the queue may deliver the last records again";

/// Handles records until the count is reached, a signal comes, or stdout is closed. Then gives back the others.
pub(super) async fn run(
    session: &Session,
    group: &str,
    args: &Consume,
    printer: &mut Printer,
    handler: Handler,
) -> anyhow::Result<Exit> {
    let mut earlier = Vec::new();
    for topic in &args.topics {
        session.topic(topic).await?;
        earlier.push(groups_on(session, topic).await.unwrap_or_default());
    }
    let count = args.count.and_then(|count| u32::try_from(count).ok());
    let records_max = match handler {
        Handler::Print(_) => count.unwrap_or(u32::MAX).min(PREFETCH_COUNT),
        Handler::Exec(_) => 1,
    };
    let options = QueueOptions {
        records_max,
        batch_bytes_max: Some(PRINTED_BYTES_MAX),
        // A reader that pauses has not failed, and a record that is half printed cannot be taken back. A command
        // keeps its lock until it has ended, which `--hold-time` ensures.
        hold_max: Duration::MAX,
        ..QueueOptions::default()
    };
    let mut consumer = session.call(session.client.queue_consumer(group, &args.topics, options)).await?;
    for (topic, earlier) in args.topics.iter().zip(&earlier) {
        warn_of_similar_queue(session, topic, group, earlier);
    }
    let read = match handler {
        Handler::Print(destination) => {
            print_all(session, &mut consumer, printer, &destination, args.count.is_some()).await
        }
        Handler::Exec(executor) => execute_all(session, &mut consumer, printer, executor).await,
    };
    if let Err(error) = session.wait_for(consumer.close()).await {
        print_message(&format!(
            "mqctl: the last acks failed, so the queue may deliver the last records again: {error}"
        ));
        return read.map(|_| Exit::Error);
    }
    read
}

/// Accepts the records that have arrived at stdout. Those beyond the count are given back, and after an error all of them.
async fn print_all(
    session: &Session,
    consumer: &mut QueueConsumer,
    printer: &mut Printer,
    destination: &Destination,
    has_count: bool,
) -> anyhow::Result<Exit> {
    let mut stopped = pin!(until_stopped(session, has_count, NOT_CLOSED));
    loop {
        let locked = tokio::select! {
            biased;
            exit = &mut stopped => return exit,
            locked = next_records(session, consumer) => locked?,
        };
        let named = locked.topic_partition.unwrap_or_default();
        let deliveries = locked.deliveries.into_iter();
        let (records, mut tokens): (Vec<_>, Vec<_>) =
            deliveries.map(|delivery| (delivery.record.unwrap_or_default(), delivery.lock_token)).unzip();

        let selected = printer.select(&records, None);
        let mut arrived_count = 0;
        let printing = async {
            let flow = printer.print(session, &named, selected).await?;
            if let Some(exit) = destination.wait_for_arrival(session, &mut stopped).await? {
                return Ok(Some(exit));
            }
            arrived_count = selected.len();
            anyhow::Ok(flow.is_break().then_some(Exit::Ok))
        };
        let ended = printing.await.transpose();

        if ended.is_some() {
            consumer.stop();
        }
        let lock_tokens = tokens.split_off(arrived_count);
        consumer.accept(tokens);
        consumer.acknowledge(Ack { lock_tokens, action: AckAction::Return.into(), ..Ack::default() });
        if let Some(ended) = ended {
            return ended;
        }
    }
}

/// Acknowledges each record by the outcome of its command.
async fn execute_all(
    session: &Session,
    consumer: &mut QueueConsumer,
    printer: &Printer,
    mut executor: Executor,
) -> anyhow::Result<Exit> {
    executor.handle_signals(NOT_CLOSED)?;
    loop {
        let locked = tokio::select! {
            biased;
            exit = executor.until_finished(session) => return Ok(exit),
            locked = next_records(session, consumer) => locked?,
        };
        let named = locked.topic_partition.unwrap_or_default();
        let mut deliveries = locked.deliveries.into_iter();
        let Some(mut delivery) = deliveries.next() else { continue };
        // Any record beyond the limit of one would stay locked while the command runs.
        let lock_tokens = deliveries.map(|surplus| surplus.lock_token).collect();
        consumer.acknowledge(Ack { lock_tokens, action: AckAction::Return.into(), ..Ack::default() });

        let record = delivery.record.take().unwrap_or_default();

        let signal = consumer.signal(&delivery.lock_token);
        let outcome = executor.run(session, printer, &named, &record, Some((&delivery, signal))).await;
        if outcome.is_err() || executor.is_finished() {
            consumer.stop();
        }

        let (action, reason) = match &outcome {
            Ok(Outcome::Done) => (AckAction::Accept, ""),
            Ok(Outcome::Failed(reason)) => (AckAction::Release, reason.as_str()),
            Ok(Outcome::Rejected(reason)) => (AckAction::Reject, reason.as_str()),
            Ok(Outcome::Lost) | Err(_) => (AckAction::Return, ""),
        };
        let lock_tokens = vec![delivery.lock_token];
        consumer.acknowledge(Ack {
            lock_tokens,
            action: action.into(),
            reason: reason.to_owned(),
            ..Ack::default()
        });
        outcome?;
    }
}

/// Waits for records, and reports the acks that fail meanwhile. The future can be dropped at any time.
async fn next_records(session: &Session, consumer: &mut QueueConsumer) -> anyhow::Result<LockedRecords> {
    loop {
        match consumer.next_event().await? {
            QueueEvent::Records(locked) => return Ok(locked),
            QueueEvent::Acknowledged(result) => {
                for failure in result.failures {
                    let records = counted(failure.lock_tokens.len() as u64, "record");
                    session.say(&format!(
                        "{records} may be redelivered: {}",
                        failure.error.unwrap_or_default().message
                    ));
                }
            }
        }
    }
}
