//! `mqctl apply` and `mqctl export`: make the cluster match a state file, and write such a file.

use std::io::{self, Write};

use anyhow::{Context, ensure};
use mq_client::v1::{ApplyStateRequest, ApplyStateResponse};
use mq_notation::state_file::{self, StateFile};
use mq_types::printable::printable;

use crate::{
    cli::state::{Apply, Export},
    exit::Exit,
    json,
    output::{Spinner, counted, print_message},
    session::Session,
};

pub(super) async fn apply(session: &Session, args: &Apply) -> anyhow::Result<Exit> {
    let file = read(args).with_context(|| format!("could not read {}", args.file.display()))?;
    let passwords =
        StateFile::parse(&file).map_err(|problem| vec![problem]).and_then(|it| it.read_passwords(&args.file));
    let mut request =
        ApplyStateRequest { file: file.into(), prune: args.prune, validate_only: true, ..Default::default() };
    let mut checked = ApplyStateResponse::default();
    match passwords {
        Ok(passwords) => {
            request.passwords = passwords.into_iter().collect();
            checked = session.call(session.client.apply_state(request.clone())).await?;
        }
        Err(problems) => checked.problems = problems,
    }

    list_findings(session, &checked)?;
    let is_valid = checked.problems.is_empty();
    let applied = is_valid && !args.dry_run && !args.check;
    if applied && !checked.deletions.is_empty() {
        let question =
            format!("Make {} that can delete records?", counted(checked.deletions.len() as u64, "change"));
        session.confirm(&question, args.yes, "nothing was changed")?;
        request.allow_deletions = true;
    }
    if applied {
        let done = make_changes(session, request, checked.remaining_step_count).await;
        done.context("the file is only partly applied; run the same command again to resume")?;
    }

    if is_valid {
        session.say(&summary(&checked, applied));
    } else {
        print_message("mqctl: the file has problems, so nothing is changed");
    }
    let exit = exit(&checked, args);
    let ApplyStateResponse { changes, unlisted, deletions, problems, notes, .. } = checked;
    session.output.print_json(&json::Applied { applied, changes, unlisted, deletions, problems, notes })?;
    Ok(exit)
}

fn summary(checked: &ApplyStateResponse, applied: bool) -> String {
    if checked.changes.is_empty() && checked.unlisted.is_empty() {
        return "the cluster matches the file".to_owned();
    }
    let verb = if applied { "made" } else { "would make" };
    let changes = counted(checked.changes.len() as u64, "change");
    let kept = if checked.unlisted.is_empty() {
        ""
    } else {
        "; the objects marked with ? are not in the file, and are kept"
    };
    format!("{verb} {changes}{kept}")
}

fn exit(checked: &ApplyStateResponse, args: &Apply) -> Exit {
    if !checked.problems.is_empty() {
        Exit::Error
    } else if args.check && !checked.changes.is_empty() {
        Exit::Differs
    } else if args.check && !checked.unlisted.is_empty() {
        Exit::HasUnlisted
    } else {
        Exit::Ok
    }
}

fn read(args: &Apply) -> io::Result<Vec<u8>> {
    if args.file.as_os_str() == "-" {
        return state_file::read(io::stdin());
    }
    state_file::read(std::fs::File::open(&args.file)?)
}

fn list_findings(session: &Session, checked: &ApplyStateResponse) -> anyhow::Result<()> {
    if session.output.is_json() {
        return Ok(());
    }
    checked.problems.iter().for_each(|line| print_message(&format!("problem: {line}")));
    if checked.problems.is_empty() {
        let mut stdout = io::stdout().lock();
        checked.changes.iter().try_for_each(|line| writeln!(stdout, "{}", printable(line)))?;
        checked.unlisted.iter().try_for_each(|line| writeln!(stdout, "? {}", printable(line)))?;
        checked.notes.iter().for_each(|line| session.say(&format!("note: {line}")));
        checked.deletions.iter().for_each(|line| print_message(&format!("warning: {line}")));
    }
    Ok(())
}

async fn make_changes(
    session: &Session,
    mut request: ApplyStateRequest,
    steps_count: i32,
) -> anyhow::Result<()> {
    let spinner = Spinner::on_terminal().filter(|_| !session.quiet);
    request.validate_only = false;
    let mut remaining_count = steps_count;
    while remaining_count > 0 {
        let progress = format!("{} of {steps_count} steps are done", steps_count - remaining_count);
        match &spinner {
            Some(spinner) => spinner.show(&progress),
            None if remaining_count < steps_count => session.say(&progress),
            None => {}
        }
        // A call takes seconds by design, which is no reason to report a wait.
        let answer = session.client.apply_state(request.clone()).await?;
        let is_advanced = answer.problems.is_empty() && answer.remaining_step_count < remaining_count;
        let cause = answer.problems.iter().chain(&answer.deletions).next().map(|line| format!(": {line}"));
        ensure!(
            is_advanced,
            "a concurrent change to the cluster conflicts with the file{}",
            cause.unwrap_or_default()
        );
        remaining_count = answer.remaining_step_count;
    }
    Ok(())
}

pub(super) async fn export(session: &Session, args: Export) -> anyhow::Result<()> {
    let text = session.call(session.client.export_state()).await?;
    let Some(path) = args.file else { return Ok(io::stdout().write_all(text.as_bytes())?) };
    std::fs::write(&path, &text).with_context(|| format!("could not write {}", path.display()))?;
    session.say(&format!("wrote {} to {}", counted(text.len() as u64, "byte"), path.display()));
    Ok(())
}
