//! `mqctl produce`: sends records from stdin, arguments or a file, and reports what was stored.

use std::{convert::Infallible, time::Duration};

use anyhow::Context;
use bytes::Bytes;
use mq_client::{Producer, ProducerOptions, ProducerRecord, v1};
use mq_types::queue_header::DELIVER_AT_HEADER;
use tokio::sync::mpsc;

use super::{
    produce_input::Input,
    produce_tally::{DELIVERIES_MAX, SentRecord, SharedTally, StopReason, collect_acks},
};
use crate::{
    cli::{Acks, Codec, Globals, Produce},
    exit::{Exit, usage},
    input_format::{InputError, InputFormat},
    output::Output,
    queue_headers,
    session::{ErrorWithHint, REMINDER_INTERVAL, Session},
    units::ms_from_now,
};

/// How long to wait for outstanding acks after ctrl-C.
const INTERRUPT_GRACE: Duration = Duration::from_secs(5);
/// How long the client retries a record before giving up.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait without a single ack before saying why.
const ACK_REPORT_DELAY: Duration = Duration::from_secs(1);

/// Sends records until the input ends, one fails, or ctrl-C.
pub(super) async fn run(globals: &Globals, output: Output, args: Produce) -> anyhow::Result<Exit> {
    let format = input_format(&args)?;
    let template = Template::of(&args)?;
    let mut input = Input::open(&args, format, globals.quiet)?;
    let session = &Session::open(globals, output).await?;
    input.place_copies(session, &args).await?;
    if args.atomic || args.idempotency_key.is_some() {
        if input.is_typed() {
            session.say("one record per line; ctrl-D sends them");
        }
        return super::produce_keyed::run(session, &args, &template, input).await;
    }

    let options = ProducerOptions {
        acks: acks(args.acks),
        compression: args.compression.map_or(v1::Compression::Unspecified, codec),
        delivery_timeout: DELIVERY_TIMEOUT,
        idempotent: !args.no_idempotence,
        ..ProducerOptions::default()
    };
    let producer = match session.wait_for(session.client.producer(&args.topic, options)).await {
        Ok(producer) => producer,
        Err(error) if error.reason() == v1::ErrorReason::NoLeader && !args.no_idempotence => {
            let hint = "a new producer needs an id from the controller; --no-idempotence does not need one"
                .to_owned();
            return Err(ErrorWithHint { error, hint }.into());
        }
        Err(error) => return Err(session.explain(error, &args.topic).await),
    };
    if input.is_typed() {
        session.say("one record per line; ctrl-D ends");
    }
    let progress = input.progress();
    let tally = SharedTally::new(&args.topic, session.verbose);
    let ended = tokio::select! {
        ended = deliver(producer, &template, input, &tally) => ended,
        never = report_missing_acks(session, &tally) => match never {},
    };
    progress.finish_and_clear();
    tally.report(session, &ended)?;
    Ok(if matches!(ended, Ok(StopReason::EndOfInput)) && !tally.has_unacknowledged() {
        Exit::Ok
    } else {
        Exit::Error
    })
}

/// Sends the input and waits for all acks.
async fn deliver(
    producer: Producer,
    template: &Template,
    input: Input,
    tally: &SharedTally,
) -> anyhow::Result<StopReason> {
    let (deliveries, queue) = mpsc::channel(DELIVERIES_MAX);
    let answered = tokio::spawn(collect_acks(queue, tally.clone()));
    let sending = send_all(&producer, template, input.start(), deliveries, tally);
    let mut ended = tokio::select! {
        ended = sending => ended,
        pressed = tokio::signal::ctrl_c() => pressed.map(|()| StopReason::Interrupted).map_err(Into::into),
    };
    // Whatever stopped the sending, the records already sent are still awaited. Only ctrl-C limits that wait.
    let all_acks = async {
        // The task that counts acks reports each failure.
        let _ = producer.close().await;
        answered.await.context("the task that counts acks failed")
    };
    if matches!(ended, Ok(StopReason::Interrupted)) {
        let _ = tokio::time::timeout(INTERRUPT_GRACE, all_acks).await;
    } else {
        tokio::select! {
            joined = all_acks => joined?,
            pressed = tokio::signal::ctrl_c() => {
                ended = pressed.map(|()| StopReason::Interrupted).map_err(Into::into);
            }
        }
    }
    ended
}

/// Prints why no acks arrive: the client itself retries silently until the delivery timeout.
async fn report_missing_acks(session: &Session, tally: &SharedTally) -> Infallible {
    loop {
        let before = tally.progress();
        tokio::time::sleep(ACK_REPORT_DELAY).await;
        if before.pending > 0 && tally.progress().completed == before.completed {
            let seconds = DELIVERY_TIMEOUT.as_secs();
            let why = session.waiting_reason().await;
            session.say(&format!(
                "no acknowledgement yet, giving up {seconds} s after a record was sent: {why}"
            ));
            tokio::time::sleep(REMINDER_INTERVAL).await;
        }
    }
}

fn input_format(args: &Produce) -> anyhow::Result<InputFormat> {
    let format =
        InputFormat::parse(&args.format).map_err(|error| usage(format!("-f {}: {error}", args.format)))?;
    for (letter, given) in [('k', args.key.is_some()), ('p', args.partition.is_some())] {
        if given && format.has(letter) {
            return Err(usage(format!(
                "%{letter} in the format and -{letter} are mutually exclusive: leave one of them out"
            )));
        }
    }
    if args.keep_partitions && !matches!(format, InputFormat::Json(_)) {
        return Err(usage("--keep-partitions requires -f json; in another format, %p names the partition"));
    }
    if args.text && format.expects_carriage_return() {
        return Err(usage("--text turns each line end into \\n: leave \\r out of the format"));
    }
    Ok(format)
}

/// The key, headers and partition that the command line sets for all records.
pub(super) struct Template {
    partition: Option<i32>,
    key: Option<Bytes>,
    headers: Vec<v1::Header>,
    /// Send empty values as null.
    tombstones: bool,
    /// When queues deliver all records, in ms since the Unix epoch.
    at_ms: Option<i64>,
    /// How long after it was sent queues deliver each record.
    delay: Option<Duration>,
}

impl Template {
    fn of(args: &Produce) -> anyhow::Result<Template> {
        let mut headers = queue_headers::from_flags(&args.headers);
        if !args.raw_headers {
            headers = queue_headers::normalized(headers)?;
        }
        let is_due_later = args.at.is_some() || args.delay.is_some();
        if is_due_later && headers.iter().any(|header| header.key == DELIVER_AT_HEADER) {
            return Err(usage(format!("--delay and --at set {DELIVER_AT_HEADER}: leave the header out")));
        }
        Ok(Template {
            partition: args.partition,
            key: args.key.clone().map(Bytes::from),
            headers,
            tombstones: args.tombstones,
            at_ms: args.at,
            delay: args.delay,
        })
    }

    /// Applies the template to a record that was read. The key, the partition and the due time of the command line win over
    /// those of the record.
    pub(super) fn fill(&self, read: ProducerRecord) -> ProducerRecord {
        let mut headers: Vec<_> = self.headers.iter().cloned().chain(read.headers).collect();
        if let Some(due_ms) = self.at_ms.or(self.delay.map(ms_from_now)) {
            headers.retain(|header| header.key != DELIVER_AT_HEADER);
            headers.push(v1::Header {
                key: DELIVER_AT_HEADER.to_owned(),
                value: Some(due_ms.to_string().into()),
            });
        }
        ProducerRecord {
            partition: self.partition.or(read.partition),
            key: self.key.clone().or(read.key),
            value: read.value.filter(|value| !(self.tombstones && value.is_empty())),
            headers,
            timestamp_ms: read.timestamp_ms,
        }
    }
}

async fn send_all(
    producer: &Producer,
    template: &Template,
    mut source: mpsc::Receiver<Result<ProducerRecord, InputError>>,
    deliveries: mpsc::Sender<SentRecord>,
    tally: &SharedTally,
) -> anyhow::Result<StopReason> {
    while let Some(read) = source.recv().await {
        let record = template.fill(read?);
        let size_bytes = payload_bytes(&record);
        // Reserve the slot before sending. Otherwise ctrl-C could hit between the two, and a record that was sent would
        // be missing from the report.
        let slot = deliveries.reserve().await;
        let delivery = producer.send(record).await;
        let sent = SentRecord { number: tally.count_sent(), delivery, size_bytes };
        let Ok(slot) = slot else {
            tally.await_ack(sent).await; // the queue is closed: an earlier record failed
            return Ok(if source.recv().await.is_some() {
                StopReason::DeliveryFailed
            } else {
                StopReason::EndOfInput
            });
        };
        slot.send(sent);
    }
    Ok(StopReason::EndOfInput)
}

/// The size of a record's key and value.
pub(super) fn payload_bytes(record: &ProducerRecord) -> usize {
    record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len)
}

/// The protocol's value for `--acks`.
pub(super) fn acks(acks: Acks) -> v1::Acks {
    match acks {
        Acks::None => v1::Acks::None,
        Acks::Leader => v1::Acks::Leader,
        Acks::Majority => v1::Acks::Majority,
    }
}

/// The protocol's value for `--compression`.
pub(super) fn codec(codec: Codec) -> v1::Compression {
    match codec {
        Codec::None => v1::Compression::None,
        Codec::Gzip => v1::Compression::Gzip,
        Codec::Snappy => v1::Compression::Snappy,
        Codec::Lz4 => v1::Compression::Lz4,
        Codec::Zstd => v1::Compression::Zstd,
    }
}
