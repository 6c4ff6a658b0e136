//! Where `mqctl produce` reads its records: arguments, stdin or a file.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal, Read},
};

use anyhow::{Context, bail};
use indicatif::{ProgressBar, ProgressStyle};
use mq_client::ProducerRecord;
use mq_notation::json_record::CopyPlacement;
use tokio::sync::mpsc;

use crate::{
    cli::Produce,
    input_format::{InputError, InputFormat},
    output::print_message,
    queue_headers,
    session::Session,
    text_input::{Artifact, Decoded},
};

/// Records read from the input ahead of sending.
const READ_AHEAD_RECORDS: usize = 4_096;
/// The size of the input buffer, in bytes.
const READ_BYTES: usize = 256 << 10;

type RecordSender = mpsc::Sender<Result<ProducerRecord, InputError>>;

/// The input, and how it is split into records.
pub(super) struct Input {
    from: Source,
    reader: Reader,
}

enum Source {
    Arguments(Vec<String>),
    Stdin,
    File(File),
}

/// Splits bytes into records.
struct Reader {
    format: InputFormat,
    is_text: bool,
    has_raw_headers: bool,
    progress: ProgressBar,
    /// The artifacts that the user has not been told of, and would want to be.
    untold: Vec<Artifact>,
}

impl Input {
    pub(super) fn open(args: &Produce, format: InputFormat, quiet: bool) -> anyhow::Result<Input> {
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
                Source::File(file)
            }
            None if !args.values.is_empty() => Source::Arguments(args.values.clone()),
            None => Source::Stdin,
        };
        let is_text = args.text || matches!(format, InputFormat::Json(_));
        let untold = match format.reads_lines() && !is_text && !quiet {
            true => vec![Artifact::Utf16, Artifact::Bom, Artifact::Crlf, Artifact::EmptyLine],
            false => Vec::new(),
        };
        let reader = Reader { format, is_text, has_raw_headers: args.raw_headers, progress, untold };
        Ok(Input { from, reader })
    }

    /// Decides where copied records go, which in JSON name the partition that they were read from.
    pub(super) async fn place_copies(&mut self, session: &Session, args: &Produce) -> anyhow::Result<()> {
        let InputFormat::Json(placement) = &mut self.reader.format else { return Ok(()) };
        if args.keep_partitions {
            *placement = CopyPlacement::SourcePartition;
        } else if args.key.is_none() && args.partition.is_none() {
            let partition_count = session.topic(&args.topic).await?.partition_count;
            *placement = CopyPlacement::ByKeyOrSource { partition_count };
        }
        Ok(())
    }

    /// Whether somebody types the records.
    pub(super) fn is_typed(&self) -> bool {
        matches!(self.from, Source::Stdin) && io::stdin().is_terminal()
    }

    /// The bar that shows how much of a file was read; hidden for other input.
    pub(super) fn progress(&self) -> ProgressBar {
        self.reader.progress.clone()
    }

    /// Reads on a separate thread, because a terminal or pipe blocks.
    pub(super) fn start(self) -> mpsc::Receiver<Result<ProducerRecord, InputError>> {
        let (records, source) = mpsc::channel(READ_AHEAD_RECORDS);
        let progress = self.progress();
        let Input { from, reader } = self;
        tokio::task::spawn_blocking(move || match from {
            Source::Arguments(values) => {
                let all = values.into_iter().map(|value| Ok(ProducerRecord::value(value)));
                let _all_taken = all.map(|record| records.blocking_send(record)).all(|sent| sent.is_ok());
            }
            Source::Stdin => reader.read_all(io::stdin().lock(), &records),
            Source::File(file) => reader.read_all(progress.wrap_read(file), &records),
        });
        source
    }
}

impl Reader {
    /// Reads records until the input ends, cannot be read, or the receiver is gone.
    fn read_all(mut self, input: impl Read, records: &RecordSender) {
        let input = BufReader::with_capacity(READ_BYTES, input);
        let sent = match self.is_text {
            true => self.send_records(Decoded::new(input), records),
            false => self.send_records(input, records),
        };
        if let Err(error) = sent {
            let _ = records.blocking_send(Err(error));
        }
    }

    fn send_records(&mut self, mut input: impl BufRead, records: &RecordSender) -> Result<(), InputError> {
        let start = input.fill_buf()?;
        // A second read at the end would make a terminal wait for a second ctrl-D.
        if start.is_empty() {
            return Ok(());
        }
        self.tell(Artifact::at_start(start), 1);
        let mut number = 1;
        while let Some(mut record) = self.format.read(&mut input, number)? {
            let is_empty_line = self.format.is_empty_line(&record);
            if is_empty_line && self.is_text {
                continue;
            }
            self.tell(Artifact::in_record(&record).or(is_empty_line.then_some(Artifact::EmptyLine)), number);
            if !self.has_raw_headers {
                let normalized = record.headers.iter_mut().try_for_each(queue_headers::normalize);
                normalized.map_err(|problem| InputError::BadQueueHeader { record: number, problem })?;
            }
            if records.blocking_send(Ok(record)).is_err() {
                break;
            }
            number += 1;
        }
        Ok(())
    }

    fn tell(&mut self, found: Option<Artifact>, number: u64) {
        let Some(found) = found.filter(|found| self.untold.contains(found)) else { return };
        // In UTF-16 that is read as bytes, the other artifacts mean nothing.
        self.untold.retain(|other| *other != found && found != Artifact::Utf16);
        self.progress.suspend(|| print_message(&format!("mqctl: {}", found.message(number))));
    }
}

fn progress_style() -> ProgressStyle {
    let style = ProgressStyle::with_template("{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    style.unwrap_or_else(|_| ProgressStyle::default_bar())
}
