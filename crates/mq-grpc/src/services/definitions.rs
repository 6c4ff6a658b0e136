//! The calls that import and export RabbitMQ's definitions, and mq's state files.

use crate::call::Call;
use crate::services::group::budget::within_budget;
use crate::services::group::messages::not_negative;
use crate::status::Answer;
use mq_broker::api::invalid;
use mq_management::definitions::{self, ImportOptions};
use mq_proto::v1;
use mq_state_files::{StateOptions, check_state};

/// The memory that an export reserves before its size is known, in bytes.
const EXPORT_BYTES: usize = 8 << 20;

pub(super) async fn import_definitions(
    call: &Call,
    request: v1::ImportDefinitionsRequest,
) -> Answer<v1::ImportDefinitionsResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let into_host = Some(request.virtual_host).filter(|name| !name.is_empty());
    let allows_collisions = request.allow_collisions || call.flags.allows_collisions;
    let options = ImportOptions {
        into_host,
        allows_collisions,
        is_startup: false,
        refuses_deletions: request.first_step == 0,
    };
    let import = definitions::check(&call.broker, request.file, options).await?;
    let mut next_step = not_negative("first_step", request.first_step)?;
    let step_count = import.steps_count();

    let are_losses_accepted = import.report.losses.is_empty() || request.skip_unsupported;
    if import.report.problems.is_empty() && are_losses_accepted && !request.validate_only {
        if next_step > step_count {
            return Err(invalid("first_step", format_args!("this file has {step_count} steps")).into());
        }
        next_step = import.apply_for_a_while(&call.broker, next_step).await?;
    }
    let report = import.report;
    Ok(v1::ImportDefinitionsResponse {
        counts: report.counts.iter().map(|(section, count)| ((*section).to_owned(), *count as i32)).collect(),
        problems: report.problems,
        losses: report.losses,
        notes: report.notes,
        step_count: step_count as i32,
        next_step: next_step as i32,
    })
}

pub(super) async fn export_definitions(
    call: &Call,
    request: v1::ExportDefinitionsRequest,
) -> Answer<v1::ExportDefinitionsResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let only_host = &Some(request.virtual_host).filter(|name| !name.is_empty());
    within_budget(call, EXPORT_BYTES, || async move {
        Ok(v1::ExportDefinitionsResponse {
            file: definitions::export(&call.broker, only_host.clone()).await?,
        })
    })
    .await
}

pub(super) async fn apply_state(
    call: &Call,
    request: v1::ApplyStateRequest,
) -> Answer<v1::ApplyStateResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let options = StateOptions { passwords: request.passwords.into_iter().collect(), prunes: request.prune };
    let import = check_state(&call.broker, request.file, options).await?;
    let are_deletions_allowed = import.report.losses.is_empty() || request.allow_deletions;
    let may_apply = import.report.problems.is_empty() && are_deletions_allowed && !request.validate_only;
    let done_count = if may_apply { import.apply_for_a_while(&call.broker, 0).await? } else { 0 };

    Ok(v1::ApplyStateResponse {
        remaining_step_count: (import.steps_count() - done_count) as i32,
        problems: import.report.problems,
        deletions: import.report.losses,
        changes: import.report.changes,
        notes: import.report.notes,
        unlisted: import.report.unlisted,
    })
}

pub(super) async fn export_state(
    call: &Call,
    request: v1::ExportStateRequest,
) -> Answer<v1::ExportStateResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let export =
        || async { Ok(v1::ExportStateResponse { file: mq_state_files::export_state(&call.broker).await? }) };
    within_budget(call, EXPORT_BYTES, export).await
}
