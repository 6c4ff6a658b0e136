//! The commands of `mqctl backup` that take, schedule and delete backups.

use super::change::{Progress, size, wait};
use super::{backup_read, backup_restore};
use crate::cli::Globals;
use crate::cli::backup::Backup;
use crate::exit::Exit;
use crate::json::backup as json;
use crate::output::{Output, print_message};
use crate::session::Session;
use anyhow::bail;
use mq_client::{ClientError, v1};
use mq_types::printable::printable;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(super) async fn run(globals: &Globals, output: Output, command: Backup) -> anyhow::Result<Exit> {
    let open = || Session::open(globals, output);
    match command {
        Backup::Create { name, no_wait, change } => {
            return create(&open().await?, name, no_wait, change.dry_run).await;
        }
        Backup::Enable { every, keep, change } => {
            schedule(&open().await?, every, keep, change.dry_run).await?;
        }
        Backup::Disable(change) => schedule(&open().await?, 0, None, change.dry_run).await?,
        Backup::Status(_) => status(&open().await?).await?,
        Backup::List { store, .. } => backup_read::list(globals, output, store).await?,
        Backup::Verify { which, deep, store, .. } => {
            return backup_read::verify(globals, output, which, deep, store).await;
        }
        Backup::Restore(args) if args.cancel => {
            backup_restore::cancel(&open().await?, args.change.dry_run).await?;
        }
        Backup::Restore(args) => backup_restore::restore(&open().await?, args).await?,
        Backup::Gaps(_) => backup_restore::gaps(&open().await?).await?,
        Backup::Delete { name, yes, change } => delete(&open().await?, &name, yes, change.dry_run).await?,
    }
    Ok(Exit::Ok)
}

async fn create(
    session: &Session,
    name: Option<String>,
    no_wait: bool,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let name = name.unwrap_or_else(present_time);
    session
        .call(
            session
                .client
                .create_backup(v1::CreateBackupRequest { name: name.clone(), validate_only: dry_run }),
        )
        .await?;
    let complete = !dry_run && !no_wait;
    let mut problem = String::new();
    if complete {
        let way_out = format!("mqctl backup delete {name}");
        problem = wait_for_backup(session, &name, &way_out).await?.unwrap_or_default().problem;
    } else {
        session.say(&format!("{} take backup {name}", if dry_run { "would" } else { "began to" }));
    }
    let on_broker_disk = say_where(session).await?;

    let exit = if problem.is_empty() { Exit::Ok } else { Exit::Error };
    if !problem.is_empty() {
        print_message(&printable(&format!("error: backup {name} cannot be fully restored: it {problem}")));
    }
    session.output.print_json(&json::Created { name, dry_run, complete, on_broker_disk, problem })?;
    Ok(exit)
}

/// The time, as a part of a backup's name.
pub(super) fn present_time() -> String {
    humantime::format_rfc3339_millis(SystemTime::now()).to_string().replace(':', "")
}

/// Waits until the cluster has taken the backup with this name; `None`: it was deleted right afterwards.
pub(super) async fn wait_for_backup(
    session: &Session,
    name: &str,
    way_out: &str,
) -> anyhow::Result<Option<v1::Backup>> {
    let progress = async || {
        let status = session.client.describe_backups().await?;
        Ok(match status.backup.filter(|work| work.name == name) {
            _ if status.names.iter().any(|taken| taken == name) => {
                Progress::Done(format!("took backup {name}"))
            }
            Some(work) => progress_of(&work, "uploading", way_out),
            None => Progress::Failed(format!("backup {name} was deleted")),
        })
    };
    follow(session, progress).await?;

    session.call(session.client.find_backup(name)).await
}

/// Returns whether the store is on the broker's disk.
async fn say_where(session: &Session) -> anyhow::Result<bool> {
    let status = session.call(session.client.describe_backups()).await?;
    session.say(&format!("the store is {}", store_text(&status)));
    Ok(status.on_broker_disk)
}

fn store_text(status: &v1::DescribeBackupsResponse) -> String {
    match (status.store.as_str(), status.on_broker_disk) {
        ("", _) => "none; start the brokers with --store".to_owned(),
        (store, true) => {
            format!("{store}, on the broker's own disk: copy it elsewhere to survive the loss of that disk")
        }
        (store, false) => store.to_owned(),
    }
}

async fn schedule(
    session: &Session,
    every_ms: i64,
    keep_ms: Option<i64>,
    dry_run: bool,
) -> anyhow::Result<()> {
    let request = v1::ScheduleBackupsRequest { every_ms, keep_ms, validate_only: dry_run };
    let keep_ms = session.call(session.client.schedule_backups(request)).await?.keep_ms;
    session.say(&format!(
        "the schedule {} {}",
        if dry_run { "would be" } else { "is" },
        schedule_text(every_ms, keep_ms)
    ));
    if every_ms > 0 {
        say_where(session).await?;
    }
    session.output.print_json(&json::Scheduled { every_ms, keep_ms, dry_run })
}

pub(super) fn schedule_text(every_ms: i64, keep_ms: i64) -> String {
    let [every, keep] =
        [every_ms, keep_ms].map(|ms| humantime::format_duration(Duration::from_millis(ms.unsigned_abs())));
    match (every_ms, keep_ms) {
        (0, 0) => "off".to_owned(),
        (0, _) => format!("off; its backups expire after {keep}"),
        _ => format!("every {every}, kept for {keep}"),
    }
}

async fn status(session: &Session) -> anyhow::Result<()> {
    let status = session.call(session.client.describe_backups()).await?;
    let ago = |ms: i64| {
        let age = (UNIX_EPOCH + Duration::from_millis(ms.unsigned_abs())).elapsed().unwrap_or_default();
        format!("{} ago", humantime::format_duration(Duration::from_secs(age.as_secs())))
    };
    let mut lines = vec![
        ("store", store_text(&status)),
        ("schedule", schedule_text(status.every_ms, status.keep_ms)),
        ("last backup", status.last_backup_at_ms.map_or("none".to_owned(), ago)),
        ("to upload", size(status.waiting_bytes).to_string()),
    ];
    lines.extend(status.backup.iter().map(|work| ("backup", work_text(work, "uploading"))));
    lines.extend(status.restore.iter().map(|work| ("restore", work_text(work, "restoring"))));
    lines.extend(status.problems.iter().map(|problem| ("problem", problem.clone())));
    session.output.print(&json::Status::from(status), |_| status_text(&lines))
}

pub(super) fn status_text(lines: &[(&str, String)]) -> String {
    Vec::from_iter(lines.iter().map(|(name, text)| format!("{name:<13}{}", printable(text)))).join("\n")
}

async fn delete(session: &Session, name: &str, yes: bool, dry_run: bool) -> anyhow::Result<()> {
    let delete = |validate_only| {
        session.call(
            session.client.delete_backup(v1::DeleteBackupRequest { name: name.to_owned(), validate_only }),
        )
    };
    delete(true).await?;
    if !dry_run {
        session.confirm(&format!("Delete backup {name} permanently?"), yes, "nothing was deleted")?;
        delete(false).await?;
    }
    session.say(&format!("{} backup {name}", if dry_run { "would delete" } else { "deleted" }));
    session.output.print_json(&json::Changed { dry_run })
}

pub(super) fn work_text(work: &v1::BackupWork, verb: &str) -> String {
    match (work.problem.as_str(), work.total_bytes) {
        ("", 0) => verb.to_owned(),
        ("", total_bytes) => format!("{verb}: {} of {}", size(work.done_bytes), size(total_bytes)),
        (problem, _) => format!("trying again after: {problem}"),
    }
}

/// `way_out`: the command that gives the work up.
pub(super) fn progress_of(work: &v1::BackupWork, verb: &str, way_out: &str) -> Progress {
    match work.stuck {
        true => Progress::Failed(format!(
            "{}; the cluster keeps trying (mqctl backup status), unless you run {way_out}",
            work.problem
        )),
        false => Progress::Left(work_text(work, verb)),
    }
}

pub(super) async fn follow(
    session: &Session,
    progress: impl AsyncFn() -> Result<Progress, ClientError>,
) -> anyhow::Result<()> {
    const GOES_ON: &str = "the cluster continues in the background: see mqctl backup status";
    let (mut left, answered_at) = (String::new(), std::cell::Cell::new(std::time::Instant::now()));
    let patient = async || match progress().await {
        Err(error) if answered_at.get().elapsed() > Duration::from_secs(60) => {
            Ok(Progress::Failed(format!("{error}; {GOES_ON}")))
        }
        answer => answer.inspect(|_| answered_at.set(std::time::Instant::now())),
    };
    tokio::select! {
        result = wait(session, patient, &mut left) => session.say(&result?),
        _ = tokio::signal::ctrl_c() => bail!("stopped waiting; {GOES_ON}"),
    }
    Ok(())
}
