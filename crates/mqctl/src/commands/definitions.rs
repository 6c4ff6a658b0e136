//! `mqctl definitions`: imports and exports RabbitMQ's definitions.

use anyhow::Context;
use mq_client::v1::{ExportDefinitionsRequest, ImportDefinitionsRequest, ImportDefinitionsResponse};

use super::definitions_source;
use crate::{
    cli::OutputFormat,
    cli::definitions::{Definitions, Export, Import},
    exit::Exit,
    json,
    output::{Output, Spinner, counted, print_message},
    session::Session,
};

pub(super) async fn run(session: &Session, command: Definitions) -> anyhow::Result<Exit> {
    match command {
        Definitions::Import(args) => import(session, &args).await,
        Definitions::Export(args) => export(session, args).await.map(|()| Exit::Ok),
    }
}

async fn import(session: &Session, args: &Import) -> anyhow::Result<Exit> {
    let request = ImportDefinitionsRequest {
        file: definitions_source::read(session, args).await?.into(),
        virtual_host: args.vhost.clone().unwrap_or_default(),
        skip_unsupported: args.skip_unsupported,
        allow_collisions: args.allow_collisions,
        first_step: 0,
        validate_only: true,
    };
    let checked = session.call(session.client.import_definitions(request.clone())).await?;
    list_findings(session, &checked);
    let refusal = refusal(&checked, args.skip_unsupported);
    let imported = refusal.is_none() && !args.dry_run;
    if imported {
        let done = apply(session, request, checked.step_count).await;
        done.context("the import is incomplete; run the same command again to resume")?;
    }

    match &refusal {
        Some(why) => print_message(&format!("mqctl: {why}")),
        None => session.say(&format!(
            "{} {}",
            if imported { "imported" } else { "would import" },
            summary(&checked)
        )),
    }
    let ImportDefinitionsResponse { counts, problems, losses, notes, .. } = checked;
    session.output.print_json(&json::exchange::Import { imported, counts, problems, losses, notes })?;
    Ok(if refusal.is_some() { Exit::Error } else { Exit::Ok })
}

fn list_findings(session: &Session, checked: &ImportDefinitionsResponse) {
    if session.output.is_json() {
        return;
    }
    checked.notes.iter().for_each(|line| session.say(&format!("note: {line}")));
    checked.losses.iter().for_each(|line| print_message(&format!("unsupported: {line}")));
    checked.problems.iter().for_each(|line| print_message(&format!("problem: {line}")));
}

/// Why the broker does not import these definitions.
fn refusal(checked: &ImportDefinitionsResponse, skip_unsupported: bool) -> Option<&'static str> {
    if !checked.problems.is_empty() {
        Some("the definitions have problems, so nothing is imported")
    } else if !checked.losses.is_empty() && !skip_unsupported {
        Some(
            "mq does not support all definitions, so nothing is imported; --skip-unsupported imports the rest",
        )
    } else {
        None
    }
}

async fn apply(
    session: &Session,
    mut request: ImportDefinitionsRequest,
    step_count: i32,
) -> anyhow::Result<()> {
    let spinner = Spinner::on_terminal().filter(|_| !session.quiet);
    request.validate_only = false;
    while request.first_step < step_count {
        let progress = format!("{} of {step_count} changes are done", request.first_step);
        match &spinner {
            Some(spinner) => spinner.show(&progress),
            None if request.first_step > 0 => session.say(&progress),
            None => {}
        }
        // A call takes seconds by design, which is no reason to report a wait.
        let answer = session.client.import_definitions(request.clone()).await?;
        if answer.step_count != step_count || refusal(&answer, request.skip_unsupported).is_some() {
            list_findings(session, &answer);
            anyhow::bail!("a concurrent change to the cluster conflicts with the definitions");
        }
        request.first_step = answer.next_step;
    }
    Ok(())
}

/// The counts in words, such as "queues: 12, users: 2".
fn summary(checked: &ImportDefinitionsResponse) -> String {
    let counts = checked.counts.iter().filter(|(_, count)| **count > 0);
    let parts = Vec::from_iter(counts.map(|(section, count)| format!("{section}: {count}")));
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

async fn export(session: &Session, args: Export) -> anyhow::Result<()> {
    let request = ExportDefinitionsRequest { virtual_host: args.vhost.unwrap_or_default() };
    let text = session.call(session.client.export_definitions(request)).await?.file;
    let Some(path) = args.file else {
        let definitions: serde_json::Value =
            serde_json::from_str(&text).context("the broker's response is not valid JSON")?;
        return Output { format: OutputFormat::Json }.print_json(&definitions);
    };
    std::fs::write(&path, &text).with_context(|| format!("could not write {}", path.display()))?;
    session.say(&format!("wrote {} to {}", counted(text.len() as u64, "byte"), path.display()));
    Ok(())
}
