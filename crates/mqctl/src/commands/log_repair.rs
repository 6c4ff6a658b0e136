//! `mqctl log repair`: shows what a stopped broker has lost and what a repair would cost, and repairs after a
//! confirmation. The decisions are made in `mq_log::repair`.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io,
    os::unix::fs::{MetadataExt, fchown},
    path::Path,
};

use anyhow::{Context, anyhow, bail};
use mq_log::{
    Options, OsDisk,
    repair::{self, Cut, Plan, RepairAction, RepairError, ReplicaPlan, StateVerdict},
};
use mq_types::persist::{LostReason, ReplicaHealth};
use serde_json::{Value, json};

use super::{
    log::{entry_count, metadata},
    log_names::{self, Names},
};
use crate::{
    cli::{Globals, log::LogRepair},
    exit::Exit,
    json::Failure,
    output::{Output, counted, print_message},
    session::confirm,
};

const OFFSETS_ARE_REUSED: &str = "new records reuse the truncated offsets. Groups are rewound \
    automatically when the broker starts. Rewind each consumer that stores its own offsets";

/// Plans the repair, asks for confirmation and repairs, holding the lock of the data directory throughout.
pub(super) fn run(globals: &Globals, output: Output, args: &LogRepair) -> anyhow::Result<Exit> {
    let dir = &args.dir;
    metadata(dir)?;
    match metadata(&dir.join("quorums")) {
        Ok(found) if found.is_dir() => {}
        Err(error) if is_permission_denied(&error) => return Err(error),
        _ => bail!("{} holds no log: name a broker's data directory", dir.display()),
    }
    let _lock = lock(dir, args.dry_run)?;
    let plan = match repair::plan(&OsDisk::read_only(dir)) {
        Err(error @ RepairError::StateUnrecoverable { .. }) => {
            let error = format!("{}: {error}", dir.display());
            print_message(&format!("mqctl: {error}"));
            output.print_json(&Failure { error, reason: "STATE_GONE" })?;
            return Ok(Exit::Unhealthy);
        }
        // The error's cause is part of its message; as a source it would be printed twice.
        other => other.map_err(|error| anyhow!("could not plan a repair of {}: {error}", dir.display()))?,
    };
    if plan == Plan::default() {
        output.print_json(&plan_json(dir, &plan, false))?;
        globals.say(
            "nothing to repair: the state and the end of every log are good (mqctl log verify checks every byte)",
        );
        return Ok(Exit::Ok);
    }
    let cuts = cuts(&plan);
    let refused = plan.replicas.len() - cuts.len();
    let is_of_use = plan.state.is_some() || !cuts.is_empty();
    if !output.is_json() {
        output.print(&(), |_| describe_plan(dir, &plan, &log_names::read(dir)))?;
    }
    if args.dry_run || !is_of_use {
        output.print_json(&plan_json(dir, &plan, false))?;
        let why = if is_of_use { "a dry run" } else { "see above" };
        globals.say(&format!("nothing was changed: {why}"));
        return Ok(Exit::Unhealthy);
    }
    if !confirm(&question(dir, &plan), args.yes)? {
        globals.say("nothing was repaired");
        return Ok(Exit::Error);
    }
    // The number of shards given here is ignored: the directory keeps the one it has.
    let options = Options::new(1, rand::random());
    let disk = OsDisk::for_tool(dir).with_context(|| format!("could not look at {}", dir.display()))?;
    let outcomes = repair::note_cuts(&disk, &plan)
        .map_err(RepairError::from)
        .and_then(|()| repair::apply(disk, options, &plan))
        .map_err(|error| anyhow!("could not repair {}; it is safe to retry: {error}", dir.display()))?;
    output.print_json(&plan_json(dir, &plan, true))?;
    let still: Vec<String> = outcomes
        .iter()
        .filter(|outcome| outcome.health != ReplicaHealth::Sound)
        .map(|outcome| format!("quorum {} is {}", outcome.quorum, describe_health(outcome.health)))
        .collect();
    globals.say(&format!("repaired: {} cut, {refused} left as they are", cuts.len()));
    if cuts_a_partition(&plan) {
        globals.say(OFFSETS_ARE_REUSED);
    }
    if !still.is_empty() {
        globals.say(&format!("not sound: {}", still.join("; ")));
    }
    Ok(if still.is_empty() { Exit::Ok } else { Exit::Unhealthy })
}

fn is_permission_denied(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// Locks the data directory until the returned file is dropped, so that no broker can start meanwhile.
fn lock(dir: &Path, dry_run: bool) -> anyhow::Result<Option<File>> {
    let path = dir.join("lock");
    let opened = match dry_run {
        true => File::open(&path),
        false => OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path),
    };
    let file = match opened {
        // Without a lock file no broker is running, and a dry run must not create one.
        Err(error) if dry_run && error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.with_context(|| format!("could not open {}", path.display()))?,
    };
    if !dry_run {
        let (made, owner) = (file.metadata()?, dir.metadata()?);
        if (made.uid(), made.gid()) != (owner.uid(), owner.gid()) {
            // The broker may run as another user, and must be able to open the file.
            fchown(&file, Some(owner.uid()), Some(owner.gid())).with_context(|| {
                format!("could not give {} to the owner of its directory", path.display())
            })?;
        }
    }
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => bail!("a broker is using {}: stop it first", dir.display()),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("could not lock {}", path.display()))
        }
    }
}

fn cuts(plan: &Plan) -> Vec<&Cut> {
    let actions = plan.replicas.iter().map(|replica| &replica.action);
    actions.filter_map(|action| if let RepairAction::Cut(cut) = action { Some(cut) } else { None }).collect()
}

fn cuts_a_partition(plan: &Plan) -> bool {
    plan.replicas.iter().any(|it| !it.quorum.is_coordinator() && matches!(it.action, RepairAction::Cut(_)))
}

fn question(dir: &Path, plan: &Plan) -> String {
    let cuts = cuts(plan);
    let records: u64 = cuts.iter().map(|cut| cut.lost_records()).sum();
    let entries: u64 = cuts.iter().map(|cut| cut.lost_entries()).sum();
    let mut parts = Vec::new();
    if plan.state.is_some() {
        parts.push("continue with the recovered state".to_owned());
    }
    if !cuts.is_empty() {
        let logs = counted(cuts.len() as u64, "log");
        let records = counted(records, "record");
        parts.push(format!("cut {logs} and lose at least {records} ({}) permanently", entry_count(entries)));
    }
    format!("In {}: {}?", dir.display(), parts.join(", and "))
}

fn describe_plan(dir: &Path, plan: &Plan, names: &Names) -> String {
    let mut lines = Vec::new();
    if let Some(state) = &plan.state {
        for [a, b] in &state.files {
            let (a, b) = (dir.join(a), dir.join(b));
            let quarantine = dir.join("quarantine");
            lines.push(format!(
                "state: {} and {} are corrupt at the same place; what can be read is written to new files, and the old ones \
                 are moved to {}",
                a.display(),
                b.display(),
                quarantine.display(),
            ));
        }
        for (quorum, replica, verdict) in &state.verdicts {
            lines.push(format!("quorum {quorum}, replica {replica}: {}", describe_verdict(*verdict)));
            if *verdict == StateVerdict::Quarantined && quorum.is_partition() {
                let dir = dir.display();
                lines.push(format!("  before the repair, save its records: `mqctl log dump {dir} --quorum {quorum} --records`"));
            }
        }
    }
    lines.extend(plan.journals.iter().map(|damage| format!("in {}, {damage}", dir.display())));
    for replica in &plan.replicas {
        let (quorum, id) = (replica.quorum, replica.replica);
        let name =
            names.get(&quorum).map_or_else(String::new, |it| format!(" ({}/{})", it.topic, it.partition));
        lines.push(format!("quorum {quorum}, replica {id}{name}: {}", describe_health(replica.health)));
        for file in &replica.missing_files {
            lines.push(format!(
                "  missing: {}; if you have this file, put it back first",
                dir.join(file).display()
            ));
        }
        if plan.journals.iter().any(|damage| damage.quorums.contains(&quorum)) {
            lines.push("  missing: any entries that were only in the journal".to_owned());
        }
        match &replica.action {
            RepairAction::Cut(cut) => lines.extend(describe_cut(dir, replica, cut)),
            RepairAction::Refused(refusal) => lines.push(format!("  not repaired: {refusal}")),
        }
    }
    lines.join("\n")
}

fn describe_cut(dir: &Path, replica: &ReplicaPlan, cut: &Cut) -> Vec<String> {
    let mut lines = vec![format!(
        "  cut: {} cannot be trusted from byte {} on; index {} stays the last one, and the next record gets offset {}",
        dir.join(&cut.file).display(),
        cut.position,
        cut.last_index,
        cut.next_offset,
    )];
    let (last, end) = (cut.loss.last_index, cut.loss.end_offset);
    lines.push(match cut.lost_entries() {
        0 => "  lost: unknown; any entries that were acknowledged after that have left no trace".to_owned(),
        entries => {
            let offsets = match cut.lost_records() {
                0 if replica.quorum.is_coordinator() => {
                    "with commits and seeks of consumer groups".to_owned()
                }
                0 => "no known offsets".to_owned(),
                records => format!(
                    "offsets {} to {} ({})",
                    cut.next_offset,
                    end.0.saturating_sub(1),
                    counted(records, "record")
                ),
            };
            let committed = match cut.lost_committed_entries() {
                0 => "it is not known whether any of them was acknowledged".to_owned(),
                some => format!("{some} of them had been acknowledged"),
            };
            let first = cut.last_index.next();
            format!("  lost: {} ({first} to {last}), {offsets}; {committed}", entry_count(entries))
        }
    });
    if replica.quorum.is_coordinator() {
        lines.push(
            "  the groups of this coordinator revert to their offsets at the truncation point".to_owned(),
        );
    } else {
        lines.push(format!(
            "  before the repair, save any intact records after the cut: `mqctl log dump {} --quorum {} --records \
             --from-offset {}`",
            dir.display(),
            replica.quorum,
            cut.next_offset,
        ));
    }
    if cut.drops_snapshot {
        lines.push("  lost: the snapshot, which is corrupt or belongs to a lost entry".to_owned());
    }
    if !cut.quarantined_files.is_empty() {
        let quarantine = dir.join("quarantine").join(format!("{}-{}", replica.quorum, replica.replica));
        lines.push(format!(
            "  kept: {} that the log no longer lists, in {}",
            counted(cut.quarantined_files.len() as u64, "file"),
            quarantine.display(),
        ));
    }
    lines
}

fn describe_verdict(verdict: StateVerdict) -> String {
    match verdict {
        StateVerdict::Current => "stays in use: its newest state is known".to_owned(),
        StateVerdict::Confirmed { term } => format!(
            "stays in use, in term {term}: its files are those that its last readable state lists (records deleted \
             since then may be readable again)"
        ),
        StateVerdict::Lost => {
            "becomes lost: it is not known what it has acknowledged; committed records stay readable"
                .to_owned()
        }
        StateVerdict::Quarantined => {
            "no readable state lists it: its directory is moved to quarantine/".to_owned()
        }
    }
}

fn describe_health(health: ReplicaHealth) -> &'static str {
    match health {
        ReplicaHealth::Sound => "sound",
        ReplicaHealth::Damaged => "damaged: an entry in its log is corrupt",
        ReplicaHealth::Deleted => "deleted",
        ReplicaHealth::Lost(LostReason::CorruptEnd) => {
            "lost: entries that were on the disk are missing or corrupt"
        }
        ReplicaHealth::Lost(LostReason::MissingSegment) => {
            "lost: a segment is missing, or its header is corrupt"
        }
        ReplicaHealth::Lost(LostReason::BadSnapshot) => "lost: its snapshot is missing or corrupt",
        ReplicaHealth::Lost(LostReason::AcceptedElsewhere) => {
            "lost: the controller has accepted it for another data directory, or for this one before it was wiped"
        }
        ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged) => {
            "lost: it has fewer entries than it once acknowledged"
        }
        ReplicaHealth::Lost(LostReason::Diverged) => "lost: its committed entries differ from its leader's",
        ReplicaHealth::Lost(LostReason::UnknownState) => "lost: its newest state is not known",
    }
}

fn plan_json(dir: &Path, plan: &Plan, repaired: bool) -> Value {
    let state = plan.state.as_ref().map(|state| {
        let verdicts = state.verdicts.iter().map(|(quorum, replica, verdict)| {
            let (name, term) = match verdict {
                StateVerdict::Current => ("known", None),
                StateVerdict::Confirmed { term } => ("confirmed", Some(term.0)),
                StateVerdict::Lost => ("lost", None),
                StateVerdict::Quarantined => ("set_aside", None),
            };
            json!({ "quorum": quorum.0, "replica": replica.0, "fate": name, "term": term })
        });
        let files = state.files.iter().flatten().map(|file| dir.join(file));
        json!({ "files": files.collect::<Vec<_>>(), "replicas": verdicts.collect::<Vec<_>>() })
    });
    let replicas = plan.replicas.iter().map(|replica| {
        let (cut, refused) = match &replica.action {
            RepairAction::Cut(cut) => (Some(cut_json(dir, cut)), None),
            RepairAction::Refused(refusal) => (None, Some(refusal.to_string())),
        };
        json!({
            "quorum": replica.quorum.0,
            "replica": replica.replica.0,
            "health": format!("{:?}", replica.health),
            "missing_files": replica.missing_files.iter().map(|file| dir.join(file)).collect::<Vec<_>>(),
            "cut": cut,
            "refused": refused,
        })
    });
    let journals = Vec::from_iter(plan.journals.iter().map(|damage| {
        let quorums = Vec::from_iter(damage.quorums.iter().map(|quorum| quorum.0));
        json!({ "file": dir.join(&damage.file), "position": damage.position, "quorums": quorums })
    }));
    json!({ "repaired": repaired, "state": state, "journals": journals, "replicas": replicas.collect::<Vec<_>>() })
}

fn cut_json(dir: &Path, cut: &Cut) -> Value {
    json!({
        "file": dir.join(&cut.file),
        "position": cut.position.0,
        "last_index": cut.last_index.0,
        "next_offset": cut.next_offset.0,
        "gone_last_index": cut.loss.last_index.0,
        "gone_end_offset": cut.loss.end_offset.0,
        "gone_entries": cut.lost_entries(),
        "gone_records": cut.lost_records(),
        "gone_committed_entries": cut.lost_committed_entries(),
        "drops_snapshot": cut.drops_snapshot,
        "set_aside": cut.quarantined_files.iter().map(|file| dir.join(file)).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests;
