//! `mqctl backup restore` and `mqctl backup gaps`.

use super::backup::{follow, progress_of, schedule_text};
use super::backup_read::describe;
use super::change::{Progress, size};
use crate::cli::backup::Restore;
use crate::json::backup as json;
use crate::output::{counted, print_message};
use crate::session::Session;
use crate::table::{Table, or_dash};
use mq_client::v1;
use mq_types::printable::printable;

pub(super) async fn restore(session: &Session, args: Restore) -> anyhow::Result<()> {
    let Restore { which, topic, new_name, skip_damaged, no_wait, change, .. } = args;
    let dry_run = change.dry_run;
    let is_full = topic.is_none();
    let mut request = v1::RestoreBackupRequest {
        selector: Some(which.into()),
        topic: topic.unwrap_or_default(),
        new_name: new_name.unwrap_or_default(),
        validate_only: true,
        skip_damaged,
    };

    let planned = session.call(session.client.restore_backup(request.clone())).await?;
    let backup = planned.backup.unwrap_or_default();
    let user_count = planned.user_count;
    announce(session, &backup, user_count, dry_run);

    let complete = !dry_run && !no_wait;
    let mut gaps = Vec::new();
    if !dry_run {
        // Exactly the backup that was announced, although a newer one may have been taken since.
        request.selector = Some(v1::BackupSelector {
            backup: backup.number.to_string(),
            at_ms: Some(backup.taken_at_ms),
            archive_id: backup.archive_id.clone(),
        });
        request.validate_only = false;
        let restore_id = session.call(session.client.restore_backup(request)).await?.restore_id;
        if complete {
            wait_for(session, &restore_id, is_full, user_count).await?;
        }
        if complete && is_full {
            tell_schedule(session).await;
        }
        if complete && skip_damaged {
            gaps = tell_gaps(session).await?;
        }
    }
    session.output.print_json(&json::Restored { backup: backup.into(), user_count, dry_run, complete, gaps })
}

fn announce(session: &Session, backup: &v1::Backup, user_count: i32, dry_run: bool) {
    let counts = [(backup.topic_count, "topic"), (backup.group_count, "group"), (user_count, "user")];
    session.say(&format!(
        "{} {} from the archive of cluster {}: {}, {}",
        if dry_run { "would restore" } else { "restoring" },
        describe(backup),
        backup.archive_id,
        counts.map(|(count, word)| counted(count, word)).join(", "),
        size(backup.size_bytes)
    ));
    if !backup.problem.is_empty() {
        session.say(&format!("the backup {}", backup.problem));
    }
}

async fn wait_for(session: &Session, restore_id: &str, is_full: bool, user_count: i32) -> anyhow::Result<()> {
    let done = if is_full { "restored; restart the clients" } else { "restored" };
    let progress = async || {
        let status = match session.client.describe_backups().await {
            // Users and their rules come with the last step.
            Err(error) if user_count > 0 && error.reason() == v1::ErrorReason::Unauthenticated => {
                return Ok(Progress::Done(format!("{done}; the cluster now requires authentication")));
            }
            status => status?,
        };
        Ok(match status.restore.filter(|work| work.name == restore_id) {
            _ if status.finished_restore_id == restore_id => Progress::Done(done.to_owned()),
            Some(work) => progress_of(&work, "restoring", "mqctl backup restore --cancel"),
            None => Progress::Failed("the restore was cancelled".to_owned()),
        })
    };
    follow(session, progress).await
}

/// The restore has succeeded, so a failure here is not the command's. The restored users may have locked this client out.
async fn tell_schedule(session: &Session) {
    match session.client.describe_backups().await {
        Ok(status) if status.every_ms == 0 => {
            session.say("no backups are scheduled; see mqctl backup enable");
        }
        Ok(status) if status.archive_id.is_empty() => print_message(
            "warning: the backup schedule is not running, because the cluster has no usable store outside its data \
             directory; set store.url, and run mqctl backup enable",
        ),
        Ok(status) => {
            session.say(&format!("backups continue {}", schedule_text(status.every_ms, status.keep_ms)));
        }
        Err(_) => session.say("check the backup schedule with mqctl backup status"),
    }
}

pub(super) async fn cancel(session: &Session, dry_run: bool) -> anyhow::Result<()> {
    session.call(session.client.cancel_restore(v1::CancelRestoreRequest { validate_only: dry_run })).await?;
    session.say(if dry_run { "would cancel the restore" } else { "cancelled the restore" });
    session.output.print_json(&json::Changed { dry_run })
}

pub(super) async fn gaps(session: &Session) -> anyhow::Result<()> {
    let gaps = list_gaps(session).await?;
    session.output.print(&gaps, |_| {
        Table::of(&gaps)
            .column("TOPIC", |gap| &gap.topic)
            .column("PARTITION", |gap| gap.partition)
            .column("FIRST", |gap| gap.first_offset)
            .column("LAST", |gap| or_dash(gap.last_offset))
            .text()
    })
}

/// Prints the gaps also with `--quiet`: nobody must miss that records are gone.
pub(super) async fn tell_gaps(session: &Session) -> anyhow::Result<Vec<json::Gap>> {
    let gaps = list_gaps(session).await?;
    gaps.iter().for_each(|gap| print_message(&printable(&gap_text(gap))));
    Ok(gaps)
}

async fn list_gaps(session: &Session) -> anyhow::Result<Vec<json::Gap>> {
    let listed = session.call(session.client.list_restore_gaps()).await?;
    Ok(listed.gaps.into_iter().map(json::Gap::from).collect())
}

fn gap_text(json::Gap { topic, partition, first_offset, last_offset }: &json::Gap) -> String {
    match last_offset {
        Some(last_offset) => {
            format!("missing: the offsets {first_offset} to {last_offset} of {topic}/{partition}")
        }
        None => format!("missing: all of {topic}/{partition}"),
    }
}
