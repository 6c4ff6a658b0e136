//! The findings and the metrics of the archive.

use super::stores::Stores;
use crate::clock::wall_ms;
use crate::finding::{Finding, Severity, broker_subject};
use crate::node::Node;
use crate::views::Views;
use bytesize::ByteSize;
use mq_engine::controller::Catalog;
use mq_types::{FindingCode, QuorumId};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use std::fmt;
use std::sync::Weak;
use std::time::Duration;

const SUBJECT: &str = "archive";

/// A scheduled backup is overdue after two intervals and this time, in ms.
const OVERDUE_SLACK_MS: u64 = 60_000;

/// For how long no backup was taken, if that is longer than the schedule explains.
fn overdue_ms(catalog: &Catalog) -> Option<u64> {
    let last_ms = catalog.last_backup().map_or(0, |last| last.taken_at_ms).max(catalog.schedule.since_ms);
    let age_ms = u64::try_from(wall_ms().saturating_sub(last_ms)).ok().filter(|_| catalog.is_scheduled())?;
    (age_ms > catalog.schedule.every_ms.saturating_mul(2).saturating_add(OVERDUE_SLACK_MS)).then_some(age_ms)
}

pub(crate) fn findings(node: &Node) -> Vec<Finding> {
    let (stores, broker, mut all) = (&node.local.stores, broker_subject(node.meta.broker_id), Vec::new());
    if let (Some(problem), waiting_bytes) = stores.problem_and_waiting_bytes(&node.views) {
        let message = format!("{problem}; {} wait for upload, and stay on the disk", ByteSize(waiting_bytes));
        all.push(Finding::new(Severity::Error, FindingCode::StoreFailing, &broker, message));
    }
    if node.views.with_view(QuorumId::CONTROLLER, |view| view.serving) != Some(true) {
        return all;
    }
    let (image, status) = (node.images.current(), stores.status.lock().clone());
    let mut add = |severity, code, message: String| all.push(Finding::new(severity, code, SUBJECT, message));
    if stores.is_on_own_disk && image.catalog.last_backup().is_some() {
        let message = format!(
            "the backups are on the disk of {broker}, and would be lost with it; copy them elsewhere, or set store.url"
        );
        add(Severity::Info, FindingCode::BackupOnOwnDisk, message);
    }
    if let Some(age_ms) = overdue_ms(&image.catalog) {
        let age = humantime::format_duration(Duration::from_secs(age_ms / 1_000));
        add(
            Severity::Warning,
            FindingCode::BackupOverdue,
            format!("no backup was completed for {age}; see `mqctl backup status`"),
        );
    }
    for (work, progress) in [
        ("taking a backup", &status.backup),
        ("the restore", &status.restore),
        ("the collector", &status.collector),
    ] {
        if progress.is_stuck() {
            add(
                Severity::Warning,
                FindingCode::ArchiveStuck,
                format!("{work} keeps failing: {}", progress.problem),
            );
        }
    }
    if status.is_contested {
        add(Severity::Warning, FindingCode::ArchiveContested, mq_archive::Status::CONTESTED.to_owned());
    }
    if !status.damage.is_empty() {
        add(
            Severity::Error,
            FindingCode::ArchiveDamaged,
            format!("{}; `mqctl backup verify --deep` says more", status.damage),
        );
    }
    all
}

/// Reads the state of the archive when the metrics are encoded.
#[derive(Debug)]
pub(crate) struct ArchiveMetrics(pub(crate) Weak<Stores>, pub(crate) Weak<Views>);

impl Collector for ArchiveMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let Some((stores, views)) = self.0.upgrade().zip(self.1.upgrade()) else { return Ok(()) };
        let (image, (problem, waiting_bytes)) =
            (stores.images.current(), stores.problem_and_waiting_bytes(&views));
        let last_seconds =
            image.catalog.last_backup().map_or(0, |last| last.taken_at_ms.unsigned_abs() / 1_000);
        let status = stores.status.lock().clone();
        let gauges = [
            (
                "backup_last_timestamp_seconds",
                "When the last backup was taken, since the Unix epoch; 0: there is none.",
                last_seconds,
            ),
            (
                "backup_overdue",
                "1 while no backup was completed for two intervals and a minute.",
                overdue_ms(&image.catalog).is_some().into(),
            ),
            (
                "store_failing",
                "1 while this broker cannot see the archive, or an upload fails.",
                problem.is_some().into(),
            ),
            (
                "upload_waiting_bytes",
                "About how much this broker has yet to upload, for tiered topics and scheduled backups.",
                waiting_bytes,
            ),
            (
                "archive_damaged",
                "1 on the controller's leader if it has last found objects missing or corrupt.",
                (!status.damage.is_empty()).into(),
            ),
            (
                "archive_contested",
                "1 on the controller's leader while another cluster seems to use the archive.",
                status.is_contested.into(),
            ),
        ];
        for (name, help, value) in gauges {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
        }
        let counters = [
            (
                "uploaded_bytes",
                "Bytes of the objects that this broker has uploaded from its logs.",
                &stores.uploaded_bytes,
            ),
            ("upload_failures", "Uploads that have failed.", &stores.failed_uploads),
        ];
        counters.into_iter().try_for_each(|(name, help, counter)| {
            counter.encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)
        })
    }
}
