//! The calls that take and restore backups.

use crate::connection::Connection;
use crate::error::refusal;
use crate::{Client, ClientError, v1};
use tonic::Streaming;

/// A check of a backup, which runs until it is done or dropped.
pub struct Verification {
    broker: Connection,
    responses: Streaming<v1::VerifyBackupResponse>,
}

impl Client {
    /// Returns the schedule, the last backup, and the work that is under way.
    pub async fn describe_backups(&self) -> Result<v1::DescribeBackupsResponse, ClientError> {
        self.query(v1::DescribeBackupsRequest {}, rpc!(backup.describe_backups)).await
    }

    /// Asks for a backup. It is complete when [`Client::describe_backups`] has its name.
    pub async fn create_backup(&self, request: v1::CreateBackupRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(backup.create_backup)).await.map(drop)
    }

    /// Sets how often backups are taken, and for how long they are kept.
    pub async fn schedule_backups(
        &self,
        request: v1::ScheduleBackupsRequest,
    ) -> Result<v1::ScheduleBackupsResponse, ClientError> {
        self.query(request, rpc!(backup.schedule_backups)).await
    }

    /// Lists the backups in the brokers' stores.
    pub async fn list_backups(&self) -> Result<Vec<v1::Backup>, ClientError> {
        Ok(self.query(v1::ListBackupsRequest::default(), rpc!(backup.list_backups)).await?.backups)
    }

    /// Returns this cluster's backup with this name, without reading the others.
    pub async fn find_backup(&self, name: &str) -> Result<Option<v1::Backup>, ClientError> {
        let archive_id = self.describe_backups().await?.archive_id;
        let request = v1::ListBackupsRequest { name: name.to_owned() };
        // During a rolling upgrade, a broker of version 0.15 lists all backups.
        let listed = self.query(request, rpc!(backup.list_backups)).await?.backups;
        Ok(listed.into_iter().rfind(|backup| backup.archive_id == archive_id && backup.name == name))
    }

    /// Has a broker check the objects of a backup.
    pub async fn verify_backup(&self, request: v1::VerifyBackupRequest) -> Result<Verification, ClientError> {
        // Without the metadata of the request, whose deadline would end the stream.
        let opened = self.query(request, |broker, request| async move {
            let response = broker.backup().verify_backup(request.into_inner()).await?;
            Ok(response.map(|responses| Verification { broker, responses }))
        });
        opened.await
    }

    /// Deletes a backup by its name or number.
    pub async fn delete_backup(&self, request: v1::DeleteBackupRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(backup.delete_backup)).await.map(drop)
    }

    /// Begins a restore. It is complete when [`Client::describe_backups`] has its id as that of the finished one.
    pub async fn restore_backup(
        &self,
        request: v1::RestoreBackupRequest,
    ) -> Result<v1::RestoreBackupResponse, ClientError> {
        let skip_damaged = request.skip_damaged;
        let response = self.command(request, rpc!(backup.restore_backup)).await?;
        if skip_damaged && !response.skips_damaged {
            let message = "the broker runs 0.15 and has ignored skip_damaged, so a restore stops at the first damage; \
                           upgrade the broker, or use mqctl 0.15";
            return Err(refusal(v1::ErrorReason::Unimplemented, message.to_owned()));
        }
        Ok(response)
    }

    /// Lists what the restore that is under way, or else the last one, has gone on without.
    pub async fn list_restore_gaps(&self) -> Result<v1::ListRestoreGapsResponse, ClientError> {
        self.query(v1::ListRestoreGapsRequest {}, rpc!(backup.list_restore_gaps)).await
    }

    /// Gives up the restore that is under way.
    pub async fn cancel_restore(&self, request: v1::CancelRestoreRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(backup.cancel_restore)).await.map(drop)
    }

    /// Says that no other cluster uses this one's archive any more.
    pub async fn claim_store(
        &self,
        request: v1::ClaimStoreRequest,
    ) -> Result<v1::ClaimStoreResponse, ClientError> {
        self.command(request, rpc!(backup.claim_store)).await
    }

    /// Begins the cluster's archive anew in a store that lacks it.
    pub async fn replace_store(
        &self,
        request: v1::ReplaceStoreRequest,
    ) -> Result<v1::ReplaceStoreResponse, ClientError> {
        self.command(request, rpc!(backup.replace_store)).await
    }

    /// Makes this cluster a standby, which keeps applying the newest backup of another cluster.
    pub async fn start_standby(
        &self,
        request: v1::StartStandbyRequest,
    ) -> Result<v1::StartStandbyResponse, ClientError> {
        self.command(request, rpc!(backup.start_standby)).await
    }

    /// Returns whether this cluster is a standby, and its lag.
    pub async fn describe_standby(&self) -> Result<v1::DescribeStandbyResponse, ClientError> {
        self.query(v1::DescribeStandbyRequest::default(), rpc!(backup.describe_standby)).await
    }

    /// Begins the promotion of a standby. It is complete when [`Client::describe_standby`] has the promoted backup.
    pub async fn promote_standby(
        &self,
        request: v1::PromoteStandbyRequest,
    ) -> Result<v1::PromoteStandbyResponse, ClientError> {
        self.command(request, rpc!(backup.promote_standby)).await
    }

    /// Makes a primary refuse writes, and asks for its last backup; or lets it accept writes again.
    pub async fn hand_over(&self, request: v1::HandOverRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(backup.hand_over)).await.map(drop)
    }
}

impl Verification {
    /// The backup, and then the result for each object; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<v1::VerifyBackupResponse>, ClientError> {
        self.responses.message().await.map_err(|status| self.broker.error(&status))
    }
}
