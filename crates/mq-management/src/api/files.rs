//! The routes of definitions.

use super::call::Call;
use super::failure::{Failure, Outcome};
use super::messages::Answer;
use crate::definitions::{self, ImportOptions};
use serde_json::json;

/// A refusal names so many items.
const NAMED_MAX_COUNT: usize = 20;

pub(super) async fn export(call: &Call<'_>, host: Option<&str>) -> Outcome {
    check_host(call, host).await?;
    Ok(Answer::of_text(definitions::export(call.session, host.map(str::to_owned)).await?))
}

/// RabbitMQ's tools do not show the answer to an import that succeeds. So one that would lose anything is refused.
pub(super) async fn import(call: &Call<'_>, host: Option<&str>) -> Outcome {
    check_host(call, host).await?;
    let options = ImportOptions {
        into_host: host.map(str::to_owned),
        allows_collisions: call.has_flag("allow-collisions"),
        is_startup: false,
        refuses_deletions: false,
    };
    let import = definitions::check(call.session, call.request.body.clone(), options).await?;
    let report = &import.report;
    if !report.problems.is_empty() {
        return Err(refusal(&report.problems, "nothing was imported"));
    }
    if !report.losses.is_empty() {
        return Err(refusal(
            &report.losses,
            "nothing was imported; `mqctl definitions import --skip-unsupported` imports the rest",
        ));
    }

    let mut next = 0;
    while next < import.steps_count() {
        next = import.apply_for_a_while(call.session, next).await?;
    }
    Ok(if report.notes.is_empty() { Answer::done() } else { Answer::json(&json!({"notes": report.notes})) })
}

async fn check_host(call: &Call<'_>, host: Option<&str>) -> Outcome<()> {
    call.host_unchecked("").administration().authorize_administrator()?;
    if let Some(host) = host {
        call.host(host).await?;
    }
    Ok(())
}

fn refusal(lines: &[String], advice: &str) -> Failure {
    let (named, others) = lines.split_at(lines.len().min(NAMED_MAX_COUNT));
    let more = if others.is_empty() { String::new() } else { format!("\nand {} more", others.len()) };
    Failure::new(400, format!("{}{more}\n{advice}", named.join("\n")))
}
