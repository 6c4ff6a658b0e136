//! `mqctl log dump` and `mqctl log verify`: read the logs on disk without a broker, and without changing a byte.

use std::{
    fs::{File, Metadata, TryLockError},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use mq_log::{
    OsDisk,
    inspect::{Finding, Item, Summary, inspect, inspect_replica},
};
use mq_types::EntryMeta;
use mq_types::batch::TransactionPart;
use serde_json::{Value, json};

use crate::{
    cli::{Globals, log::LogDirectory},
    exit::Exit,
    output::{NOT_PRINTED, Output, counted, print_message},
};

/// `log dump`: prints every item, in the order of files and positions, as a line or a JSON object each.
pub(super) fn dump(globals: &Globals, output: Output, args: &LogDirectory) -> anyhow::Result<Exit> {
    let mut out = BufWriter::new(io::stdout().lock());
    let mut broken = None;
    let summary = inspect_log(args, globals.quiet, |item| {
        if broken.is_none() {
            broken = write_item(&mut out, output, &args.dir, item).err();
        }
    })?;
    if let Some(error) = broken {
        return Err(error).context(NOT_PRINTED);
    }
    out.flush().context(NOT_PRINTED)?;
    Ok(if summary.findings == 0 { Exit::Ok } else { Exit::Unhealthy })
}

/// `log verify`: prints the findings, and how much was checked.
pub(super) fn verify(globals: &Globals, output: Output, args: &LogDirectory) -> anyhow::Result<Exit> {
    let mut findings = Vec::new();
    let summary = inspect_log(args, globals.quiet, |item| {
        if let Item::Finding(finding) = item {
            findings.push(finding);
        }
    })?;
    let mut out = io::stdout().lock();
    if output.is_json() {
        let findings: Vec<Value> = findings.iter().map(|finding| finding_json(&args.dir, finding)).collect();
        let verdict = json!({
            "clean": findings.is_empty(),
            "segments": summary.segments,
            "entries": summary.entries,
            "records": summary.records,
            "bytes": summary.bytes,
            "findings": findings,
        });
        writeln!(out, "{verdict:#}").context(NOT_PRINTED)?;
    } else {
        for finding in &findings {
            writeln!(out, "{}", finding_line(&args.dir, finding)).context(NOT_PRINTED)?;
        }
    }
    let Summary { segments, entries, records, bytes, findings } = summary;
    let verdict = if findings == 0 { "clean".to_owned() } else { format!("{findings} found wrong") };
    let entries = entry_count(entries);
    let [segments, records, bytes] =
        [(segments, "segment"), (records, "record"), (bytes, "byte")].map(|(n, word)| counted(n, word));
    globals.say(&format!("{verdict}: {segments}, {entries}, {records}, {bytes} read"));
    Ok(if findings == 0 { Exit::Ok } else { Exit::Unhealthy })
}

pub(super) fn entry_count(number: u64) -> String {
    if number == 1 { "1 entry".to_owned() } else { format!("{number} entries") }
}

/// Reads the logs and passes each item of the wanted quorum to `sink`. Findings in files of unknown quorum are always
/// passed, since they may belong to the wanted one. The summary counts only the findings that were passed, but
/// everything else that was read.
///
/// # Errors
/// The logs cannot be read, or there are none: a mistyped path must not look like a clean log.
pub(super) fn inspect_log(
    args: &LogDirectory,
    quiet: bool,
    mut sink: impl FnMut(Item),
) -> anyhow::Result<Summary> {
    let dir = &args.dir;
    let metadata = metadata(dir)?;
    let (root, path) = match (metadata.is_dir(), dir.file_name()) {
        (false, Some(name)) => (dir.parent().unwrap_or(Path::new("")).to_owned(), PathBuf::from(name)),
        _ => (dir.clone(), PathBuf::new()),
    };
    if !quiet && is_in_use(dir) {
        print_message(&format!(
            "a broker is using {}: what it writes meanwhile may look damaged",
            dir.display()
        ));
    }
    let (mut found_any, mut findings) = (false, 0);
    let wanted =
        |item: &Item| args.quorum.is_none_or(|wanted| quorum_of(item).is_none_or(|quorum| quorum == wanted));
    let inspected = inspect_with_journals(&root, &path, &mut |item| {
        if wanted(&item) {
            found_any = true;
            findings += u64::from(matches!(item, Item::Finding(_)));
            sink(item);
        }
    });
    let summary = inspected.with_context(|| format!("could not read {}", dir.display()))?;
    match args.quorum {
        _ if found_any => Ok(Summary { findings, ..summary }),
        Some(quorum) => bail!("{} holds nothing of quorum {quorum}", dir.display()),
        None => bail!("{} holds no log: name a broker's data directory", dir.display()),
    }
}

/// Inspects a path below `root`. If that is the directory of a replica, the journals are two levels above it.
fn inspect_with_journals(root: &Path, path: &Path, sink: &mut dyn FnMut(Item)) -> io::Result<Summary> {
    let absolute = Path::new(".").join(root).canonicalize()?;
    let data_dir =
        absolute.ancestors().nth(2).filter(|data_dir| absolute.starts_with(data_dir.join("quorums")));
    match data_dir.and_then(|data_dir| Some((data_dir, absolute.strip_prefix(data_dir).ok()?))) {
        Some((data_dir, replica_dir)) => {
            inspect_replica(&OsDisk::read_only(data_dir), replica_dir, path, sink)
        }
        None => inspect(&OsDisk::read_only(root), path, sink),
    }
}

/// The metadata of a file or directory named on the command line; the error says its path.
pub(super) fn metadata(path: &Path) -> anyhow::Result<Metadata> {
    std::fs::metadata(path).with_context(|| format!("could not look at {}", path.display()))
}

/// Whether a running broker holds the lock of this data directory.
fn is_in_use(dir: &Path) -> bool {
    let lock = File::open(dir.join("lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// The quorum of an item: stated by the item, or taken from its path (`quorums/<quorum>-<replica>/…`).
fn quorum_of(item: &Item) -> Option<u64> {
    match item {
        Item::Replica { quorum, .. } | Item::Segment { quorum, .. } => Some(quorum.0),
        Item::Entry { file, .. }
        | Item::Gap { file, .. }
        | Item::Torn { file, .. }
        | Item::Finding(Finding { file, .. }) => quorum_of_directory(file.parent()?),
    }
}

/// The quorum whose replica a directory holds, judged by its name.
pub(super) fn quorum_of_directory(directory: &Path) -> Option<u64> {
    directory.file_name()?.to_str()?.split_once('-')?.0.parse().ok()
}

fn write_item(out: &mut impl Write, output: Output, dir: &Path, item: Item) -> io::Result<()> {
    if output.is_json() {
        return writeln!(out, "{}", item_json(dir, &item));
    }
    match item {
        Item::Replica { quorum, replica, version, vote, accepted, health, start, membership } => writeln!(
            out,
            "replica {quorum}-{replica}: version {version}, term {}, vote {}, accepted {accepted}, {health:?}, begins \
             after index {} term {} at offset {}, log start {}, voters {:?}, learners {:?} as of index {}",
            vote.term,
            vote.voted_for.map_or("nobody".to_owned(), |id| id.to_string()),
            start.prev_index,
            start.prev_term,
            start.base_offset,
            start.log_start,
            membership.voters.iter().map(|id| id.0).collect::<Vec<_>>(),
            membership.learners.iter().map(|id| id.0).collect::<Vec<_>>(),
            membership.conf_index,
        ),
        Item::Segment { file, quorum, replica, number, prev_index, prev_term, base_offset } => writeln!(
            out,
            "segment {}: quorum {quorum}, replica {replica}, number {number}, after index {prev_index} term \
             {prev_term}, offset {base_offset}",
            file.display(),
        ),
        Item::Entry { position, meta, len_bytes, commit, synced, .. } => {
            let EntryMeta { index, term, kind, base_offset, span, appended_at_ms, producer, transaction } =
                meta;
            let producer = producer.map_or_else(String::new, |producer| {
                let what = match transaction {
                    None => "sequence",
                    Some(TransactionPart::Records) => "in a transaction, sequence",
                    Some(TransactionPart::Commit) => "commits transaction",
                    Some(TransactionPart::Abort) => "aborts transaction",
                };
                format!(
                    ", producer {}, epoch {}, {what} {}",
                    producer.id, producer.epoch, producer.base_sequence
                )
            });
            writeln!(
                out,
                "  {position:>10}  index {index}, term {term}, {kind:?}, offset {base_offset}+{span}, {len_bytes} \
                 bytes, at {appended_at_ms} ms, commit {commit}, synced {synced}{producer}",
            )
        }
        Item::Gap { position, indexes, offsets, .. } => writeln!(
            out,
            "  {position:>10}  indexes {} to {}, offsets {} to {}: removed by compaction",
            indexes.start,
            indexes.end.previous(),
            offsets.start,
            offsets.end.0 - 1
        ),
        Item::Torn { file, position, len_bytes } => writeln!(
            out,
            "{}: position {position}: {len_bytes} bytes that a crash left behind; the next start truncates them",
            dir_file(dir, &file).display(),
        ),
        Item::Finding(finding) => writeln!(out, "{}", finding_line(dir, &finding)),
    }
}

pub(super) fn finding_line(dir: &Path, finding: &Finding) -> String {
    let index = finding.index.map(|index| format!(", index {index}")).unwrap_or_default();
    let offset = finding.offset.map(|offset| format!(", offset {offset}")).unwrap_or_default();
    let file = dir_file(dir, &finding.file);
    format!("{}: position {}{index}{offset}: {}", file.display(), finding.position, finding.problem)
}

/// The path of a file as seen from the working directory. `dir` may itself be the file.
fn dir_file(dir: &Path, file: &Path) -> PathBuf {
    if dir.is_dir() { dir.join(file) } else { dir.to_owned() }
}

fn finding_json(dir: &Path, finding: &Finding) -> Value {
    json!({
        "file": dir_file(dir, &finding.file),
        "position": finding.position.0,
        "index": finding.index.map(|index| index.0),
        "offset": finding.offset.map(|offset| offset.0),
        "problem": finding.problem.to_string(),
    })
}

fn item_json(dir: &Path, item: &Item) -> Value {
    match item {
        Item::Replica { quorum, replica, version, vote, accepted, health, start, membership } => json!({
            "item": "replica",
            "quorum": quorum.0,
            "replica": replica.0,
            "version": version,
            "term": vote.term.0,
            "voted_for": vote.voted_for.map(|id| id.0),
            "opened": accepted,
            "health": format!("{health:?}"),
            "prev_index": start.prev_index.0,
            "prev_term": start.prev_term.0,
            "base_offset": start.base_offset.0,
            "log_start": start.log_start.0,
            "conf_index": membership.conf_index.0,
            "voters": membership.voters.iter().map(|id| id.0).collect::<Vec<_>>(),
            "learners": membership.learners.iter().map(|id| id.0).collect::<Vec<_>>(),
        }),
        Item::Segment { file, quorum, replica, number, prev_index, prev_term, base_offset } => json!({
            "item": "segment",
            "file": dir_file(dir, file),
            "quorum": quorum.0,
            "replica": replica.0,
            "number": number.0,
            "prev_index": prev_index.0,
            "prev_term": prev_term.0,
            "base_offset": base_offset.0,
        }),
        Item::Entry { file, position, meta, len_bytes, commit, synced } => json!({
            "item": "entry",
            "file": dir_file(dir, file),
            "position": position.0,
            "index": meta.index.0,
            "term": meta.term.0,
            "kind": format!("{:?}", meta.kind),
            "base_offset": meta.base_offset.0,
            "span": meta.span,
            "len_bytes": len_bytes,
            "appended_at_ms": meta.appended_at_ms,
            "commit": commit.0,
            "synced": synced.0,
        }),
        Item::Gap { file, position, indexes, offsets } => json!({
            "item": "gap",
            "file": dir_file(dir, file),
            "position": position.0,
            "first_index": indexes.start.0,
            "last_index": indexes.end.previous().0,
            "base_offset": offsets.start.0,
            "span": offsets.end.0 - offsets.start.0,
        }),
        Item::Torn { file, position, len_bytes } => json!({
            "item": "torn",
            "file": dir_file(dir, file),
            "position": position.0,
            "len_bytes": len_bytes,
        }),
        Item::Finding(finding) => {
            let mut value = finding_json(dir, finding);
            value["item"] = "finding".into();
            value
        }
    }
}
