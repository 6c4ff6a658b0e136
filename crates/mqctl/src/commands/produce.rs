//! `mqctl produce`: sends records from stdin, arguments or a file, and reports what was stored.

use std::{
    convert::Infallible,
    fs::File,
    io::{self, BufReader, IsTerminal, Read},
    time::Duration,
};

use anyhow::{Context, bail};
use bytes::Bytes;
use indicatif::{ProgressBar, ProgressStyle};
use mq_client::{Producer, ProducerOptions, ProducerRecord, v1};
use tokio::sync::mpsc;

use super::produce_tally::{DELIVERIES_MAX, SentRecord, SharedTally, StopReason, collect_acks};
use crate::{
    cli::{Acks, Codec, Globals, Produce},
    exit::{Exit, usage},
    input_format::{InputError, InputFormat},
    output::Output,
    session::{ErrorWithHint, REMINDER_INTERVAL, Session},
};

/// Records read from the input ahead of sending.
const READ_AHEAD_RECORDS: usize = 4_096;
/// The size of the input buffer, in bytes.
const READ_BYTES: usize = 256 << 10;
/// How long to wait for outstanding acks after ctrl-C.
const INTERRUPT_GRACE: Duration = Duration::from_secs(5);
/// How long the client retries a record before giving up.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait without a single ack before saying why.
const ACK_REPORT_DELAY: Duration = Duration::from_secs(1);

/// Sends records until the input ends, one fails, or ctrl-C.
pub(super) async fn run(globals: &Globals, output: Output, args: Produce) -> anyhow::Result<Exit> {
    let format = input_format(&args)?;
    let input = Input::open(&args, format, globals.quiet)?;
    let session = &Session::open(globals, output).await?;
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
            let hint =
                "a new producer needs an id from the controller; --no-idempotence does without".to_owned();
            return Err(ErrorWithHint { error, hint }.into());
        }
        Err(error) => return Err(session.explain(error, &args.topic).await),
    };
    if matches!(input.from, InputSource::Stdin) && io::stdin().is_terminal() {
        session.say("one record per line; ctrl-D ends");
    }
    let progress = input.progress.clone();
    let tally = SharedTally::new(&args.topic, session.verbose);
    let template = Template::of(args);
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
        producer.close().await;
        answered.await.context("the task that counts acks broke down")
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
                "%{letter} in the format and -{letter} say the same: leave one of them out"
            )));
        }
    }
    Ok(format)
}

/// The key, headers and partition that the command line sets for all records.
struct Template {
    partition: Option<i32>,
    key: Option<Bytes>,
    headers: Vec<v1::Header>,
    /// Send empty values as null.
    tombstones: bool,
}

impl Template {
    fn of(args: Produce) -> Template {
        let header = |(key, value): (String, String)| v1::Header { key, value: Some(value.into()) };
        Template {
            partition: args.partition,
            key: args.key.map(Bytes::from),
            headers: args.headers.into_iter().map(header).collect(),
            tombstones: args.tombstones,
        }
    }

    /// Applies the template to a record that was read. The partition of the command line wins over that of the record:
    /// records in JSON name the partition they were copied from.
    fn fill(&self, read: ProducerRecord) -> ProducerRecord {
        ProducerRecord {
            partition: self.partition.or(read.partition),
            key: read.key.or_else(|| self.key.clone()),
            value: read.value.filter(|value| !(self.tombstones && value.is_empty())),
            headers: self.headers.iter().cloned().chain(read.headers).collect(),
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
        let size_bytes =
            record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len);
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

/// The input, and how it is split into records.
struct Input {
    format: InputFormat,
    from: InputSource,
    progress: ProgressBar,
}

enum InputSource {
    Arguments(Vec<String>),
    Stdin,
    File(File),
}

impl Input {
    fn open(args: &Produce, format: InputFormat, quiet: bool) -> anyhow::Result<Input> {
        let mut progress = ProgressBar::hidden();
        let from = match args.file.as_ref().filter(|path| path.as_os_str() != "-") {
            Some(path) => {
                let file = File::open(path).with_context(|| format!("could not open {}", path.display()))?;
                let metadata =
                    file.metadata().with_context(|| format!("could not look at {}", path.display()))?;
                if metadata.is_dir() {
                    bail!("{} is a directory: name a file", path.display());
                }
                if metadata.is_file() && io::stderr().is_terminal() && !quiet {
                    progress = ProgressBar::new(metadata.len()).with_style(progress_style());
                }
                InputSource::File(file)
            }
            None if !args.values.is_empty() => InputSource::Arguments(args.values.clone()),
            None => InputSource::Stdin,
        };
        Ok(Input { format, from, progress })
    }

    /// Reads on a separate thread, because a terminal or pipe blocks.
    fn start(self) -> mpsc::Receiver<Result<ProducerRecord, InputError>> {
        let (records, source) = mpsc::channel(READ_AHEAD_RECORDS);
        let Input { format, from, progress } = self;
        tokio::task::spawn_blocking(move || match from {
            InputSource::Arguments(values) => {
                let all = values.into_iter().map(|value| Ok(ProducerRecord::value(value)));
                let _all_taken = all.map(|record| records.blocking_send(record)).all(|sent| sent.is_ok());
            }
            InputSource::Stdin => read_all(&format, io::stdin().lock(), &records),
            InputSource::File(file) => read_all(&format, progress.wrap_read(file), &records),
        });
        source
    }
}

/// Reads records until the input ends, cannot be read, or the receiver is gone.
fn read_all(
    format: &InputFormat,
    input: impl Read,
    records: &mpsc::Sender<Result<ProducerRecord, InputError>>,
) {
    let mut input = BufReader::with_capacity(READ_BYTES, input);
    for number in 1.. {
        let Some(read) = format.read(&mut input, number).transpose() else { return };
        let is_last = read.is_err();
        if records.blocking_send(read).is_err() || is_last {
            return;
        }
    }
}

fn progress_style() -> ProgressStyle {
    let style = ProgressStyle::with_template("{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    style.unwrap_or_else(|_| ProgressStyle::default_bar())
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
