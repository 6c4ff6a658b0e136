//! `mqctl log dump --records`: prints the records that are left in the files of a broker, as `mqctl produce -f json` reads
//! them. Everything else goes to stderr.

mod outcomes;

use std::{
    fs,
    io::{self, BufWriter, StdoutLock, Write},
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use mq_client::v1;
use mq_log::{
    OsDisk,
    inspect::{Item, Salvage, Salvaged},
};
use mq_notation::time::timestamp_of_ms;
use mq_types::{
    Offset, QuorumId,
    batch::{Batch, Record},
    printable::printable_json,
};

use super::{
    log::{finding_line, inspect_log, metadata, quorum_of_directory},
    log_names::{self, PartitionName},
};
use crate::{
    cli::{Globals, log::LogDump},
    exit::Exit,
    json,
    output::{NOT_PRINTED, counted, print_message},
};
use outcomes::{Outcome, Outcomes};

/// The largest size of one batch after decompression.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

pub(super) fn run(globals: &Globals, args: &LogDump) -> anyhow::Result<Exit> {
    let dir = &args.logs.dir;
    metadata(dir)?;
    let (root, mut logs) = find_logs(dir).with_context(|| format!("could not read {}", dir.display()))?;
    let names = log_names::read(&root);
    let name_of = |log: &Log| names.get(&log.quorum?);

    if let Some(wanted) = args.logs.quorum {
        logs.retain(|log| log.quorum == Some(QuorumId(wanted)));
        ensure!(!logs.is_empty(), "{} holds nothing of quorum {wanted}", dir.display());
    }
    if let Some(topic) = &args.topic {
        logs.retain(|log| name_of(log).is_some_and(|name| name.topic == *topic));
        ensure!(
            !logs.is_empty(),
            "{} holds no log that is known to belong to {topic}; if its metadata is damaged, select logs with --quorum",
            dir.display()
        );
    }

    let salvage = Salvage::new(&OsDisk::read_only(&root));
    let out = BufWriter::new(io::stdout().lock());
    let mut dump = Dump { args, out, printed_count: 0, undecided_count: 0, is_damaged: false };
    for log in &logs {
        dump.print_log(&salvage, &log.path, name_of(log)).context(NOT_PRINTED)?;
    }
    dump.out.flush().context(NOT_PRINTED)?;
    dump.conclude(globals)
}

/// The directory of a replica, or one segment.
struct Log {
    path: PathBuf,
    quorum: Option<QuorumId>,
}

/// The logs at a path, and the directory to which their paths are relative: their data directory, if they lie in one.
fn find_logs(path: &Path) -> io::Result<(PathBuf, Vec<Log>)> {
    let path = path.canonicalize()?;
    let is_data_dir = |dir: &Path| dir.join("quorums").is_dir();
    if is_data_dir(&path) {
        let mut logs = Vec::new();
        for entry in fs::read_dir(path.join("quorums"))? {
            let path = Path::new("quorums").join(entry?.file_name());
            logs.push(Log { quorum: quorum_of_directory(&path).map(QuorumId), path });
        }
        logs.retain(|log| log.quorum.is_some());
        logs.sort_by_key(|log| log.quorum);
        return Ok((path, logs));
    }

    let replica_dir = path.ancestors().find(|dir| dir.is_dir()).unwrap_or(&path);
    let root = replica_dir.ancestors().nth(2).filter(|dir| is_data_dir(dir)).unwrap_or(replica_dir);
    let relative = path.strip_prefix(root).expect("the root is an ancestor");
    let log = Log { path: relative.to_owned(), quorum: quorum_of_directory(replica_dir).map(QuorumId) };
    Ok((root.to_owned(), vec![log]))
}

struct Dump<'a> {
    args: &'a LogDump,
    out: BufWriter<StdoutLock<'static>>,
    printed_count: u64,
    /// The records that were left out because their transactions are undecided.
    undecided_count: u64,
    is_damaged: bool,
}

impl Dump<'_> {
    fn print_log(
        &mut self,
        salvage: &Salvage<OsDisk>,
        path: &Path,
        name: Option<&PartitionName>,
    ) -> io::Result<()> {
        let mut outcomes = Outcomes::default();
        salvage.read(path, &mut |salvaged| outcomes.note(&salvaged));

        let from = salvage.log_start(path).max(Offset(self.args.from_offset.unwrap_or(0)));
        let mut printed = Ok(());
        salvage.read(path, &mut |salvaged| match salvaged {
            Salvaged::Batch(_, batch) if batch.attributes().is_control() || batch.end_offset() <= from => {}
            Salvaged::Batch(..) if printed.is_err() => {}
            Salvaged::Batch(meta, batch) => match outcomes.of(&meta) {
                Outcome::Aborted => {}
                Outcome::Undecided if !self.args.undecided => {
                    self.undecided_count += u64::from(batch.record_count());
                }
                Outcome::Undecided | Outcome::Committed => {
                    printed = self.print_batch(&batch, from, path, name);
                }
            },
            Salvaged::Hole => self.warn(&format!("{}: some entries are missing", path.display())),
            Salvaged::Unreadable(file, error) => {
                self.warn(&format!("{} is skipped: {error}", file.display()));
            }
        });
        printed
    }

    fn print_batch(
        &mut self,
        batch: &Batch,
        from: Offset,
        path: &Path,
        name: Option<&PartitionName>,
    ) -> io::Result<()> {
        match batch.records(DECOMPRESSED_BYTES_MAX).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
            Ok(records) => {
                for record in records.into_iter().filter(|record| record.offset >= from) {
                    writeln!(self.out, "{}", printable_json(&line_of(record, path, name)?))?;
                    self.printed_count += 1;
                }
            }
            Err(error) => {
                let offset = batch.base_offset();
                self.warn(&format!("{}: the batch at offset {offset} is skipped: {error}", path.display()));
            }
        }
        Ok(())
    }

    /// Prints also with `--quiet`, because nobody must miss that records are left out.
    fn warn(&mut self, message: &str) {
        print_message(message);
        self.is_damaged = true;
    }

    /// Says what the output may lack. Only an inspection can tell that a log ends too early.
    fn conclude(mut self, globals: &Globals) -> anyhow::Result<Exit> {
        let logs = &self.args.logs;
        inspect_log(logs, globals.quiet, |item| {
            if let Item::Finding(finding) = item {
                self.warn(&finding_line(&logs.dir, &finding));
            }
        })?;

        if self.undecided_count > 0 {
            let records = counted(self.undecided_count, "record");
            print_message(&format!(
                "left out {records} of transactions whose outcome is not in the log; see --undecided"
            ));
        }
        globals.say(&format!("printed {}", counted(self.printed_count, "record")));
        Ok(if self.is_damaged { Exit::Unhealthy } else { Exit::Ok })
    }
}

/// Without a name, the log's path stands for the topic, and `produce` is left to choose the partition.
fn line_of(record: Record, path: &Path, name: Option<&PartitionName>) -> serde_json::Result<String> {
    let Record { offset, timestamp_ms, key, value, headers } = record;
    let headers =
        headers.into_iter().map(|header| v1::Header { key: header.key, value: header.value }).collect();
    let timestamp = Some(timestamp_of_ms(timestamp_ms));
    let record = v1::Record { offset: offset.as_i64(), timestamp, key, value, headers };
    if let Some(PartitionName { topic, partition }) = name {
        return serde_json::to_string(&json::Record::new(topic, *partition, &record));
    }

    let mut line = serde_json::to_value(json::Record::new(&path.to_string_lossy(), 0, &record))?;
    line["partition"].take();
    Ok(line.to_string())
}
