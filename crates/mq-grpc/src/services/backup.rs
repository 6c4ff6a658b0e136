//! BackupService: backups, restores, and the claim on the archive.

mod standby;

use super::group::messages::not_negative;
use super::response_stream::{Responses, client_gone, stream_with_permits, until_stopped};
use crate::call::Call;
use crate::services::describe::signed;
use crate::status::Answer;
use futures::StreamExt;
use mq_broker::{BackupProgress, BackupsOverview, BegunRestore, RestoreRequest};
use mq_proto::v1;
use mq_proto::v1::backup_service_server::BackupService;
use prost::Message;
use standby::{describe_standby, hand_over, promote_standby, start_standby};

/// Serves BackupService.
pub(crate) struct Backups;

service! {
    impl BackupService for Backups;
    describe_backups(v1::DescribeBackupsRequest) -> v1::DescribeBackupsResponse;
    create_backup(v1::CreateBackupRequest) -> v1::CreateBackupResponse;
    schedule_backups(v1::ScheduleBackupsRequest) -> v1::ScheduleBackupsResponse;
    list_backups(v1::ListBackupsRequest) -> v1::ListBackupsResponse;
    verify_backup(v1::VerifyBackupRequest) -> Responses<v1::VerifyBackupResponse>;
    delete_backup(v1::DeleteBackupRequest) -> v1::DeleteBackupResponse;
    restore_backup(v1::RestoreBackupRequest) -> v1::RestoreBackupResponse;
    list_restore_gaps(v1::ListRestoreGapsRequest) -> v1::ListRestoreGapsResponse;
    cancel_restore(v1::CancelRestoreRequest) -> v1::CancelRestoreResponse;
    claim_store(v1::ClaimStoreRequest) -> v1::ClaimStoreResponse;
    replace_store(v1::ReplaceStoreRequest) -> v1::ReplaceStoreResponse;
    start_standby(v1::StartStandbyRequest) -> v1::StartStandbyResponse;
    describe_standby(v1::DescribeStandbyRequest) -> v1::DescribeStandbyResponse;
    promote_standby(v1::PromoteStandbyRequest) -> v1::PromoteStandbyResponse;
    hand_over(v1::HandOverRequest) -> v1::HandOverResponse;
}

async fn describe_backups(call: &Call, _: v1::DescribeBackupsRequest) -> Answer<v1::DescribeBackupsResponse> {
    let BackupsOverview { store, is_on_own_disk, catalog, status, waiting_bytes, problems } =
        call.broker.backups().overview().await?;
    let is_taking = !catalog.wanted_name.is_empty() || status.backup != BackupProgress::default();
    Ok(v1::DescribeBackupsResponse {
        store,
        on_broker_disk: is_on_own_disk,
        archive_id: catalog.archive_id.clone(),
        every_ms: signed(catalog.schedule.every_ms),
        keep_ms: signed(catalog.schedule.keep_ms),
        last_backup_at_ms: catalog.last_backup().map(|last| last.taken_at_ms),
        waiting_bytes: signed(waiting_bytes),
        problems,
        backup: is_taking.then(|| work(catalog.wanted_name.clone(), status.backup)),
        restore: catalog.restore.as_ref().map(|restore| work(restore_id(restore.token), status.restore)),
        finished_restore_id: restore_id(catalog.finished_restore),
        commit_hold_ms: signed(status.hold_ms),
        names: catalog.kept().map(|backup| backup.name.clone()).filter(|name| !name.is_empty()).collect(),
    })
}

fn work(name: String, progress: BackupProgress) -> v1::BackupWork {
    let (done_bytes, total_bytes) =
        (signed(progress.done_bytes.min(progress.total_bytes)), signed(progress.total_bytes));
    v1::BackupWork { name, done_bytes, total_bytes, stuck: progress.is_stuck(), problem: progress.problem }
}

fn restore_id(token: u64) -> String {
    if token == 0 { String::new() } else { format!("{token:016x}") }
}

async fn create_backup(call: &Call, request: v1::CreateBackupRequest) -> Answer<v1::CreateBackupResponse> {
    call.broker.backups().create(request.name, request.validate_only).await?;
    Ok(v1::CreateBackupResponse {})
}

async fn schedule_backups(
    call: &Call,
    request: v1::ScheduleBackupsRequest,
) -> Answer<v1::ScheduleBackupsResponse> {
    let every_ms = not_negative("every_ms", request.every_ms)?;
    let keep_ms = request.keep_ms.map(|ms| not_negative("keep_ms", ms)).transpose()?;
    let keep_ms = call.broker.backups().schedule(every_ms, keep_ms, request.validate_only).await?;
    Ok(v1::ScheduleBackupsResponse { keep_ms: signed(keep_ms) })
}

async fn list_backups(call: &Call, request: v1::ListBackupsRequest) -> Answer<v1::ListBackupsResponse> {
    let found = match request.name.as_str() {
        "" => call.broker.backups().list().await?,
        name => Vec::from_iter(call.broker.backups().find(name).await?),
    };
    Ok(v1::ListBackupsResponse { backups: found.iter().map(Into::into).collect() })
}

async fn verify_backup(
    call: &Call,
    request: v1::VerifyBackupRequest,
) -> Answer<Responses<v1::VerifyBackupResponse>> {
    let (found, mut results) =
        call.broker.backups().verify(&request.selector.unwrap_or_default().into(), request.deep).await?;
    let (own, mut response) =
        (call.clone(), v1::VerifyBackupResponse { backup: Some((&found).into()), ..Default::default() });
    Ok(stream_with_permits(call, |responses| {
        until_stopped(call.clone(), async move {
            loop {
                let permit = own.budget.acquire(response.encoded_len()).await;
                responses.send((response, permit)).await.map_err(|_| client_gone())?;
                let Some(result) = results.next().await else { return Ok(()) };
                response = result?.into();
            }
        })
    }))
}

async fn delete_backup(call: &Call, request: v1::DeleteBackupRequest) -> Answer<v1::DeleteBackupResponse> {
    call.broker.backups().delete(request.name, request.validate_only).await?;
    Ok(v1::DeleteBackupResponse {})
}

async fn restore_backup(call: &Call, request: v1::RestoreBackupRequest) -> Answer<v1::RestoreBackupResponse> {
    let v1::RestoreBackupRequest { selector, topic, new_name, validate_only, skip_damaged } = request;
    let selection = selector.unwrap_or_default().into();
    let request = RestoreRequest { selection, topic, new_name, skips_damage: skip_damaged, validate_only };
    let BegunRestore { token, backup: found, plan } = call.broker.backups().restore(request).await?;
    let backup = v1::Backup {
        topic_count: plan.topics.len() as i32,
        partition_count: plan.topics.iter().map(|topic| topic.partitions.len() as i32).sum(),
        group_count: plan.groups.len() as i32,
        size_bytes: signed(plan.size_bytes),
        ..(&found).into()
    };
    Ok(v1::RestoreBackupResponse {
        restore_id: restore_id(token),
        backup: Some(backup),
        user_count: plan.users_count as i32,
        skips_damaged: skip_damaged,
    })
}

async fn list_restore_gaps(
    call: &Call,
    _: v1::ListRestoreGapsRequest,
) -> Answer<v1::ListRestoreGapsResponse> {
    let catalog = call.broker.backups().restore_gaps()?;
    let token = catalog.restore.as_ref().map_or(catalog.finished_restore, |restore| restore.token);
    let gaps = catalog.restore_gaps.iter().map(|gap| v1::RestoreGap {
        topic: gap.topic.clone(),
        partition: gap.partition.cast_signed(),
        first_offset: signed(gap.base_offset),
        last_offset: gap.end_offset.map(|end| signed(end - 1)),
    });
    Ok(v1::ListRestoreGapsResponse { restore_id: restore_id(token), gaps: gaps.collect() })
}

async fn cancel_restore(call: &Call, request: v1::CancelRestoreRequest) -> Answer<v1::CancelRestoreResponse> {
    call.broker.backups().cancel_restore(request.validate_only).await?;
    Ok(v1::CancelRestoreResponse {})
}

async fn claim_store(call: &Call, request: v1::ClaimStoreRequest) -> Answer<v1::ClaimStoreResponse> {
    Ok(v1::ClaimStoreResponse {
        foreign_claim_count: call.broker.backups().claim(request.validate_only).await? as i32,
    })
}

async fn replace_store(call: &Call, request: v1::ReplaceStoreRequest) -> Answer<v1::ReplaceStoreResponse> {
    let lost = call.broker.backups().replace_store(request.validate_only).await?;
    Ok(v1::ReplaceStoreResponse {
        lost_backup_count: lost.backups_count as i32,
        tiered_topics: lost.tiered_topics,
    })
}
