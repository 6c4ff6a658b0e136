//! `mqctl standby`.

use super::backup::{follow, present_time, progress_of, status_text, wait_for_backup, work_text};
use super::backup_read;
use super::backup_restore::tell_gaps;
use super::change::{Progress, size};
use crate::cli::standby::{Promote, Standby, Start};
use crate::json::backup::Changed;
use crate::json::standby as json;
use crate::output::{counted, print_message};
use crate::session::Session;
use anyhow::{Context, bail};
use mq_client::{ClientError, v1};
use mq_types::printable::printable;
use std::io::IsTerminal;
use std::time::Duration;

const UNCHANGED: &str = "nothing was changed";

/// How long a promotion waits for its fence to be written, and the pause between its checks. The cluster serves meanwhile.
const FENCE_WAIT: Duration = Duration::from_secs(3);
const FENCE_POLL_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn run(session: &Session, command: Standby) -> anyhow::Result<()> {
    match command {
        Standby::Start(args) => start(session, args).await,
        Standby::Status(_) => status(session).await,
        Standby::Promote(args) => promote(session, args).await,
        Standby::HandOver { cancel, yes, change } => hand_over(session, cancel, yes, change.dry_run).await,
        Standby::Stop { yes, change } => stop(session, yes, change.dry_run).await,
    }
}

fn describe(backup: &v1::StandbyBackup) -> String {
    let v1::StandbyBackup { number, name, taken_at_ms, .. } = backup.clone();
    backup_read::describe(&v1::Backup { number, name, taken_at_ms, ..v1::Backup::default() })
}

async fn start(session: &Session, args: Start) -> anyhow::Result<()> {
    let dry_run = args.change.dry_run;
    let mut request = v1::StartStandbyRequest {
        archive_id: args.archive.unwrap_or_default(),
        replace: args.replace,
        validate_only: true,
    };
    let planned = session.call(session.client.start_standby(request.clone())).await?;
    let (backup, replaced_topics) = (planned.backup.unwrap_or_default(), planned.replaced_topics);

    let replaced = counted(replaced_topics.len() as u64, "topic");
    if !dry_run {
        if args.replace {
            let question = format!(
                "Move this cluster's {replaced} to the trash, which is purged later, including any records that {} of \
                 cluster {} lacks?",
                printable(&backup_read::describe(&backup)),
                printable(&backup.archive_id)
            );
            session.confirm(&question, args.yes, UNCHANGED)?;
        }
        request.archive_id.clone_from(&backup.archive_id);
        request.validate_only = false;
        session.call(session.client.start_standby(request)).await?;
    }
    if args.replace {
        session.say(&format!("{} {replaced} to the trash", if dry_run { "would move" } else { "moved" }));
    }
    session.say(&format!(
        "{} cluster {} from {}: {}, {}",
        if dry_run { "would follow" } else { "following" },
        backup.archive_id,
        backup_read::describe(&backup),
        counted(backup.topic_count, "topic"),
        size(backup.size_bytes)
    ));

    let complete = !dry_run && !args.no_wait;
    if complete {
        follow(session, async || Ok(first_copy(session.client.describe_standby().await?))).await?;
    }
    session.output.print_json(&json::StandbyStarted {
        backup: backup.into(),
        replaced_topics,
        dry_run,
        complete,
    })
}

fn first_copy(status: v1::DescribeStandbyResponse) -> Progress {
    match (status.applied, status.work) {
        (Some(_), _) => Progress::Done("the standby is ready, and keeps applying new backups".to_owned()),
        (None, Some(work)) => progress_of(&work, "copying", "mqctl standby stop"),
        (None, None) => Progress::Failed("the cluster is no longer a standby".to_owned()),
    }
}

async fn status(session: &Session) -> anyhow::Result<()> {
    let status = session.call(session.client.describe_standby()).await?;
    let role = match &status {
        v1::DescribeStandbyResponse { promoting: true, .. } => "standby, being promoted",
        v1::DescribeStandbyResponse { standby: true, .. } => "standby",
        v1::DescribeStandbyResponse { handed_over: true, successor_archive_id, .. }
            if !successor_archive_id.is_empty() =>
        {
            "former primary, refusing writes"
        }
        v1::DescribeStandbyResponse { handed_over: true, .. } => "primary, refusing writes after a hand-over",
        _ => "primary",
    };
    let mut lines = vec![("role", role.to_owned())];
    let retired = if status.primary_retired { ", which has handed over or was fenced" } else { "" };
    lines.extend(status.standby.then(|| ("primary", format!("{}{retired}", status.primary_archive_id))));
    for (label, archive_id) in
        [("replaced by", &status.successor_archive_id), ("not fenced", &status.unfenced_archive_id)]
    {
        lines.extend((!archive_id.is_empty()).then(|| (label, archive_id.clone())));
    }
    lines.extend(status.lag_ms.map(|lag_ms| ("lag", format!("{} s", lag_ms / 1_000))));
    lines.extend(status.applied.iter().map(|backup| ("applied", describe(backup))));
    if let Some(mut work) = status.work.clone() {
        let problem = std::mem::take(&mut work.problem);
        lines.extend(status.applying.iter().map(|backup| ("applying", work_text(&work, &describe(backup)))));
        lines.extend((!problem.is_empty()).then_some(("problem", problem)));
    }
    let flaw = if status.promoted_incomplete { ", incomplete (see mqctl backup gaps)" } else { "" };
    lines.extend(
        status.promoted.iter().map(|backup| ("promoted", format!("from {}{flaw}", describe(backup)))),
    );
    session.output.print(&json::StandbyStatus::from(status), |_| status_text(&lines))
}

async fn promote(session: &Session, args: Promote) -> anyhow::Result<()> {
    let dry_run = args.change.dry_run;
    let before = session.call(status_unless_logged_out(session)).await?;
    if let Some(status) = &before {
        confirm_despite_primary(session, status, &args)?;
    }

    let request = v1::PromoteStandbyRequest {
        fence: args.fence,
        rehearsal: args.rehearsal,
        min_backup_number: args.required_backup.unwrap_or(0),
        accept_incomplete: args.accept_incomplete,
        validate_only: dry_run,
    };
    let begun = session.call(session.client.promote_standby(request)).await?;
    if args.fence && !begun.fencing {
        bail!(
            "this broker's version cannot fence the former primary, but promotes the standby; shut the primary down"
        );
    }
    if before.is_some_and(|status| !status.standby) {
        let verb = if dry_run { "would fence" } else { "fencing" };
        session.say(&format!("the cluster is promoted already; {verb} its former primary"));
        if !dry_run {
            wait_for_fence(session).await;
        }
        let backup = begun.backup.unwrap_or_default().into();
        return session.output.print_json(&json::Promoted {
            backup,
            problem: begun.problem,
            incomplete: false,
            gaps: Vec::new(),
            dry_run,
        });
    }
    let (mut backup, problem) = (begun.backup.unwrap_or_default(), begun.problem);
    if !problem.is_empty() {
        print_message(&printable(&format!(
            "warning: a newer backup may exist, but is not applied: {problem}"
        )));
    }

    let (mut incomplete, mut gaps) = (false, Vec::new());
    if !dry_run {
        follow(session, async || Ok(promotion(status_unless_logged_out(session).await?, &args))).await?;
        if let Some(status) = session.call(status_unless_logged_out(session)).await? {
            (backup, incomplete) = (status.promoted.unwrap_or(backup), status.promoted_incomplete);
            gaps = if incomplete { tell_gaps(session).await? } else { gaps };
        } else {
            print_message("the primary's users now apply; log in as one, and check mqctl standby status");
            incomplete = args.accept_incomplete;
        }
    }
    tell_fencing(session, begun.fencing, &args).await;
    let verb = if dry_run { "would have" } else { "has" };
    let text = format!(
        "the cluster {verb} {} of {}",
        if incomplete { "part" } else { "the state" },
        describe(&backup)
    );
    let promoted = json::Promoted { backup: backup.into(), problem, incomplete, gaps, dry_run };
    session.output.print(&promoted, |_| printable(&text).to_string())
}

async fn tell_fencing(session: &Session, is_fencing: bool, args: &Promote) {
    match (is_fencing, args.change.dry_run) {
        (true, true) => session.say("would fence the former primary"),
        (true, false) => wait_for_fence(session).await,
        (false, _) if args.rehearsal => {
            session.say("a rehearsal does not fence the primary, so both clusters accept writes");
        }
        (false, _) => print_message(
            "warning: this promotion does not fence the former primary; shut it down, or run mqctl standby promote --fence",
        ),
    }
}

/// Waits until the fence is in the store, so that a former primary which starts after this command finds it.
async fn wait_for_fence(session: &Session) {
    let written = async {
        while !session.client.describe_standby().await?.unfenced_archive_id.is_empty() {
            tokio::time::sleep(FENCE_POLL_PAUSE).await;
        }
        Ok::<(), ClientError>(())
    };
    match tokio::time::timeout(FENCE_WAIT, written).await {
        Ok(Ok(())) => session.say("the former primary is fenced, unless it cannot reach its store"),
        Ok(Err(_)) => session.say("check with mqctl standby status that the former primary is fenced"),
        Err(_) => print_message(
            "warning: the fence could not be written to the store yet, so the former primary may still accept writes; \
             shut it down. This cluster keeps trying",
        ),
    }
}

/// `--fence` is a decision already, so only a terminal is asked. Without a flag, the broker refuses the promotion.
fn confirm_despite_primary(
    session: &Session,
    status: &v1::DescribeStandbyResponse,
    args: &Promote,
) -> anyhow::Result<()> {
    // A required backup is that of a hand-over, which the standby may not have seen yet.
    if !args.fence || !status.primary_alive || status.promoting || args.required_backup.is_some() {
        return Ok(());
    }
    let age_seconds = status.lag_ms.unwrap_or(0) / 1_000;
    let warning = format!(
        "The primary may still be running: it took a backup {age_seconds} s ago, and has not handed over. It will be \
         fenced, and its later writes are lost."
    );
    if args.change.dry_run || args.yes || !std::io::stdin().is_terminal() {
        session.say(&warning);
        return Ok(());
    }
    session.confirm(&format!("{warning} Promote this standby?"), false, UNCHANGED)
}

/// `None`: the promotion has brought users and rules that do not let this client in.
async fn status_unless_logged_out(
    session: &Session,
) -> Result<Option<v1::DescribeStandbyResponse>, ClientError> {
    match session.client.describe_standby().await {
        Err(error)
            if matches!(error.reason(), v1::ErrorReason::Unauthenticated | v1::ErrorReason::Forbidden) =>
        {
            Ok(None)
        }
        status => status.map(Some),
    }
}

fn promotion(status: Option<v1::DescribeStandbyResponse>, args: &Promote) -> Progress {
    let way_out = if args.accept_incomplete {
        "see mqctl cluster health"
    } else {
        "to continue without the missing records, run mqctl standby promote --accept-incomplete"
    };
    match status.filter(|status| status.promoted.is_none()).map(|status| status.work) {
        None => Progress::Done(
            "promoted; point the clients at this cluster, and check mqctl backup status".to_owned(),
        ),
        Some(Some(work)) if work.stuck => Progress::Failed(format!(
            "{}; the cluster keeps trying (mqctl standby status); {way_out}",
            work.problem
        )),
        Some(Some(work)) => Progress::Left(work_text(&work, "promoting")),
        Some(None) => Progress::Failed("the standby was stopped".to_owned()),
    }
}

async fn hand_over(session: &Session, cancel: bool, yes: bool, dry_run: bool) -> anyhow::Result<()> {
    let mut request = v1::HandOverRequest {
        backup_name: format!("hand-over-{}", present_time()),
        cancel,
        validate_only: true,
    };
    session.call(session.client.hand_over(request.clone())).await?;
    let (question, verb) = if cancel {
        ("Accept writes again? If the standby was promoted, the two clusters will diverge.", "accept")
    } else {
        ("Stop all writes to this cluster?", "refuse")
    };
    let mut preliminary = None;
    if dry_run {
        session.say(&format!("the cluster would {verb} writes"));
    } else {
        session.confirm(question, yes, UNCHANGED)?;
        if !cancel {
            preliminary = catch_up(session).await?;
        }
        request.validate_only = false;
        session.call(session.client.hand_over(request.clone())).await?;
        session.say(&format!("the cluster {verb}s writes"));
    }
    if dry_run || cancel {
        return session.output.print_json(&json::HandedOver { backup: None, dry_run });
    }

    let backup = wait_for_backup(session, &request.backup_name, "mqctl standby hand-over --cancel").await?;
    let backup = backup.context("the last backup was deleted; repeat this command")?;
    if !backup.problem.is_empty() {
        bail!(
            "the last backup {}; repeat this command, or add --cancel to accept writes again",
            backup.problem
        );
    }
    // A standby may have begun to apply the preliminary backup, so that stays until there is a newer one.
    if let Some(name) = preliminary {
        delete_backup(session, name).await;
    }
    let next = format!("on the standby, run: mqctl standby promote --min-backup {}", backup.number);
    session.output.print(&json::HandedOver { backup: Some(backup.into()), dry_run }, |_| next.clone())
}

/// Takes a backup while writes continue, so that the last one has little to upload, and is known to be possible.
/// Returns its name; `None`: writes have stopped already.
async fn catch_up(session: &Session) -> anyhow::Result<Option<String>> {
    if session.call(session.client.describe_standby()).await?.handed_over {
        return Ok(None);
    }
    let name = format!("before-hand-over-{}", present_time());
    let create = v1::CreateBackupRequest { name: name.clone(), validate_only: false };
    session.call(session.client.create_backup(create)).await?;

    let backup = wait_for_backup(session, &name, &format!("mqctl backup delete {name}")).await?;
    if let Some(backup) = backup.filter(|backup| !backup.problem.is_empty()) {
        delete_backup(session, name).await;
        bail!("writes were not stopped, because a backup {}; see mqctl cluster health", backup.problem);
    }
    Ok(Some(name))
}

/// A backup that is left over does no harm, so a failure is only a warning.
async fn delete_backup(session: &Session, name: String) {
    let request = v1::DeleteBackupRequest { name: name.clone(), validate_only: false };
    if let Err(error) = session.client.delete_backup(request).await {
        print_message(&printable(&format!("warning: backup {name} was not deleted: {error}")));
    }
}

async fn stop(session: &Session, yes: bool, dry_run: bool) -> anyhow::Result<()> {
    if !session.call(session.client.describe_standby()).await?.standby {
        bail!("this cluster is not a standby");
    }
    if !dry_run {
        session.confirm("Delete this standby's copy of the primary's data?", yes, UNCHANGED)?;
    }
    session.call(session.client.cancel_restore(v1::CancelRestoreRequest { validate_only: dry_run })).await?;
    session.say(if dry_run { "would stop the standby" } else { "stopped the standby" });
    session.output.print_json(&Changed { dry_run })
}
