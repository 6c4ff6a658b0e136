//! The calls of BackupService for a standby and its primary.

use super::{restore_id, work};
use crate::call::Call;
use crate::services::describe::signed;
use crate::services::group::messages::not_negative;
use crate::status::Answer;
use mq_broker::api::invalid;
use mq_broker::image::Backup;
use mq_broker::{BackupsOverview, Fencing, PromotionOptions};
use mq_proto::v1;

fn message_of(backup: &Backup) -> v1::StandbyBackup {
    let mut message = v1::StandbyBackup { number: signed(backup.number), ..Default::default() };
    message.name.clone_from(&backup.name);
    message.taken_at_ms = backup.taken_at_ms;
    message
}

pub(super) async fn start_standby(
    call: &Call,
    request: v1::StartStandbyRequest,
) -> Answer<v1::StartStandbyResponse> {
    let begun = call
        .broker
        .backups()
        .start_standby(request.archive_id, request.replace, request.validate_only)
        .await?;
    Ok(v1::StartStandbyResponse {
        backup: Some((&begun.backup).into()),
        replaced_topics: begun.replaced_topics,
    })
}

pub(super) async fn describe_standby(
    call: &Call,
    _: v1::DescribeStandbyRequest,
) -> Answer<v1::DescribeStandbyResponse> {
    let BackupsOverview { catalog, status, .. } = call.broker.backups().overview().await?;
    let mut response = v1::DescribeStandbyResponse {
        handed_over: catalog.hand_over.is_some(),
        writable: catalog.why_not_writable().is_none(),
        ..Default::default()
    };
    if let Some(successor) = &catalog.successor {
        response.successor_archive_id.clone_from(&successor.archive_id);
    }
    if let Some(predecessor) = catalog.predecessor.as_ref().filter(|it| it.may_accept_writes()) {
        response.unfenced_archive_id.clone_from(&predecessor.archive_id);
    }
    if let Some((restore, standby)) = catalog.restore.as_ref().zip(catalog.standby()) {
        response.standby = true;
        response.primary_archive_id.clone_from(&restore.archive_id);
        response.applied = standby.applied().map(message_of);
        response.lag_ms = standby.applied().map(|_| signed(standby.lag_ms(mq_broker::wall_ms())));
        response.applying = standby.is_within_step().then(|| message_of(&standby.begun.backup));
        response.work = Some(work(restore_id(restore.token), status.restore));
        response.promoting = standby.promotion.is_some();
        response.primary_retired = standby.begun.is_retired;
        response.primary_alive = standby.begun.is_primary_alive(mq_broker::wall_ms());
    } else if let Some(promoted) = &catalog.promoted {
        response.promoted = Some(message_of(&promoted.backup));
        response.promoted_incomplete = promoted.is_incomplete;
    }
    Ok(response)
}

pub(super) async fn promote_standby(
    call: &Call,
    request: v1::PromoteStandbyRequest,
) -> Answer<v1::PromoteStandbyResponse> {
    let fencing = match (request.fence, request.rehearsal) {
        (true, true) => return Err(invalid("rehearsal", "it cannot be combined with fence").into()),
        (true, false) => Fencing::Fence,
        (false, true) => Fencing::Rehearsal,
        (false, false) => Fencing::Undecided,
    };
    let options = PromotionOptions {
        backup_number_min: not_negative("min_backup_number", request.min_backup_number)?,
        accepts_incomplete: request.accept_incomplete,
        fencing,
    };
    let begun = call.broker.backups().promote_standby(options, request.validate_only).await?;
    Ok(v1::PromoteStandbyResponse {
        backup: Some(message_of(&begun.backup)),
        fencing: begun.fences,
        problem: begun.problem.map(|problem| problem.to_string()).unwrap_or_default(),
    })
}

pub(super) async fn hand_over(call: &Call, request: v1::HandOverRequest) -> Answer<v1::HandOverResponse> {
    if request.cancel {
        call.broker.backups().cancel_hand_over(request.validate_only).await?;
    } else {
        call.broker.backups().hand_over(request.backup_name, request.validate_only).await?;
    }
    Ok(v1::HandOverResponse::default())
}
