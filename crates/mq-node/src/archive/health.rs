//! The findings and the metrics of the archive.

use super::stores::Stores;
use crate::clock::wall_ms;
use crate::health::finding::{Finding, Severity, broker_subject};
use crate::node::Node;
use crate::replicas::views::Views;
use bytesize::ByteSize;
use mq_archive::Status;
use mq_model::archive::Object;
use mq_model::config::TopicConfig;
use mq_model::image::{Catalog, Image, Schedule, Topic};
use mq_types::{FindingCode, QuorumId};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

const SUBJECT: &str = "archive";

/// For how long no backup was taken, if that is longer than the schedule explains.
fn overdue_ms(catalog: &Catalog) -> Option<u64> {
    let last_ms = catalog.last_backup().map_or(0, |last| last.taken_at_ms).max(catalog.schedule.since_ms);
    let age_ms = u64::try_from(wall_ms().saturating_sub(last_ms)).ok().filter(|_| catalog.is_scheduled())?;
    (age_ms > Schedule::overdue_after_ms(catalog.schedule.every_ms)).then_some(age_ms)
}

pub(crate) fn findings(node: &Node) -> Vec<Finding> {
    let stores = &node.local.stores;
    let broker = broker_subject(node.meta.broker_id);
    let mut all = Vec::new();
    if let (Some(problem), waiting_bytes) = stores.problem_and_waiting_bytes(&node.views) {
        let message = format!(
            "{problem}; {} are waiting for upload, and remain on local disk",
            ByteSize(waiting_bytes)
        );
        all.push(Finding::new(Severity::Error, FindingCode::StoreFailing, &broker, message));
    }
    if node.views.with_view(QuorumId::CONTROLLER, |view| view.serving) != Some(true) {
        return all;
    }

    let image = node.images.current();
    if stores.is_on_own_disk() && image.catalog.last_backup().is_some() {
        let message = format!(
            "the backups are on the disk of {broker}, and would be lost with it; copy them elsewhere, or set store.url"
        );
        let is_unsafe = stores.is_in_data_dir && image.catalog.is_scheduled();
        let severity = if is_unsafe { Severity::Warning } else { Severity::Info };
        all.push(finding(severity, FindingCode::BackupOnOwnDisk, message));
    }
    all.extend(of_keeper(&stores.status.lock()));
    all.extend(of_catalog(&image));
    all.extend(super::standby::findings(&image.catalog));
    all
}

fn finding(severity: Severity, code: FindingCode, message: String) -> Finding {
    Finding::new(severity, code, SUBJECT, message)
}

fn of_keeper(status: &Status) -> Vec<Finding> {
    let mut all = Vec::new();
    for (job, progress) in status.jobs().into_iter().filter(|(_, progress)| progress.is_stuck()) {
        let message = format!("{job} keeps failing: {}", progress.problem);
        all.push(finding(Severity::Warning, FindingCode::ArchiveStuck, message));
    }
    if status.is_contested {
        all.push(finding(Severity::Warning, FindingCode::ArchiveContested, Status::CONTESTED.to_owned()));
    }
    if !status.damage.is_empty() {
        all.push(finding(Severity::Error, FindingCode::ArchiveDamaged, status.damage.clone()));
    }
    all
}

/// What any broker can tell of the archive from the metadata.
pub fn of_catalog(image: &Image) -> Vec<Finding> {
    let catalog = &image.catalog;
    let mut all = Vec::from_iter(of_damage(image));
    if catalog.is_scheduled() && !catalog.is_open() {
        let message = "the restored backup schedule is not running, because the cluster has no usable store outside its \
            data directory; set store.url, and run `mqctl backup enable`";
        all.push(finding(Severity::Warning, FindingCode::BackupOverdue, message.to_owned()));
    } else if let Some(age_ms) = overdue_ms(catalog) {
        let age = humantime::format_duration(Duration::from_secs(age_ms / 1_000));
        let message = format!("no backup was completed for {age}; see `mqctl backup status`");
        all.push(finding(Severity::Warning, FindingCode::BackupOverdue, message));
    }

    let is_tiered =
        |topic: &&Arc<Topic>| topic.deleted_at_ms.is_none() && TopicConfig::is_tiered(&topic.configs);
    match catalog.last_backup() {
        Some(newest) if !newest.lacks.is_empty() => {
            let message = format!(
                "backup {} lacks {}; when these are available again, run `mqctl backup create`",
                newest.label(),
                newest.lacks
            );
            all.push(finding(Severity::Warning, FindingCode::BackupIncomplete, message));
        }
        None if catalog.is_open() && !catalog.is_scheduled() => {
            all.extend(image.topics.values().find(is_tiered).map(|topic| {
                let message = format!(
                    "topic {} is tiered, and without a backup its objects cannot be restored; run `mqctl backup enable`",
                    topic.name
                );
                finding(Severity::Warning, FindingCode::TieredWithoutBackup, message)
            }));
        }
        _ => {}
    }
    all
}

fn of_damage(image: &Image) -> Option<Finding> {
    let current = Vec::from_iter(image.catalog.current_damage());
    let Some(first) = current.first() else {
        let message = format!(
            "older backups cannot be fully restored: {}; `mqctl backup list` names them",
            image.catalog.damage.first()?.problem
        );
        return Some(finding(Severity::Info, FindingCode::BackupDamaged, message));
    };

    let mut message = format!("damaged objects: {}; {}", current.len(), first.problem);
    if let Some((topic, partition)) = image.partition(first.quorum()) {
        let Object { base_offset, end_offset, .. } = first.object;
        message += &format!(
            ", with the offsets {base_offset} to {} of {}/{}",
            end_offset - 1,
            topic.name,
            partition.id
        );
        if TopicConfig::is_tiered(&topic.configs) && first.last_backup.is_none() {
            let of_partition =
                current.iter().filter(|it| it.quorum == first.quorum && it.last_backup.is_none());
            let end = of_partition.map(|it| it.object.end_offset).max().unwrap_or(end_offset);
            message += "; if its leader has evicted them, restore the object";
            if partition.assignment.replicas.len() > 1 {
                message += ", or make each other replica the leader in turn, since it may still have them";
            }
            message += &format!(
                ", or discard all records before offset {end} with `mqctl topic trim {} --partition {} --to {end}`",
                topic.name, partition.id
            );
        }
    }
    message += "; run `mqctl backup create`, which makes the leaders re-upload the data that they still have";
    Some(finding(Severity::Error, FindingCode::ArchiveDamaged, message))
}

/// Reads the state of the archive when the metrics are encoded.
#[derive(Debug)]
pub(crate) struct ArchiveMetrics(pub(crate) Weak<Stores>, pub(crate) Weak<Views>);

impl Collector for ArchiveMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let Some((stores, views)) = self.0.upgrade().zip(self.1.upgrade()) else { return Ok(()) };
        let image = stores.images.current();
        let (problem, waiting_bytes) = stores.problem_and_waiting_bytes(&views);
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
                "1 while this broker cannot access the archive or uploads fail.",
                problem.is_some().into(),
            ),
            (
                "upload_waiting_bytes",
                "Estimated bytes awaiting upload, for tiered topics and scheduled backups.",
                waiting_bytes,
            ),
            (
                "archive_damaged",
                "1 while an object that a partition or the newest backup needs is known to be missing or corrupt.",
                (!status.damage.is_empty() || image.catalog.current_damage().next().is_some()).into(),
            ),
            (
                "backup_incomplete",
                "1 while the newest backup lacks partitions or coordinators.",
                image.catalog.last_backup().is_some_and(|newest| !newest.lacks.is_empty()).into(),
            ),
            (
                "archive_contested",
                "1 on the controller's leader while another cluster seems to use the archive.",
                status.is_contested.into(),
            ),
        ];
        for (name, help, value) in gauges.into_iter().chain(super::standby::gauges(&image.catalog)) {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
        }
        encode_counters(&stores, &mut encoder)
    }
}

fn encode_counters(stores: &Stores, encoder: &mut DescriptorEncoder) -> fmt::Result {
    let counters = [
        (
            "uploaded_bytes",
            "Bytes of the objects that this broker has uploaded from its logs.",
            &stores.uploaded_bytes,
        ),
        ("upload_failures", "Uploads that have failed.", &stores.failed_uploads),
        (
            "archive_deleted_objects",
            "Objects that this broker's collector has deleted.",
            &stores.deleted_objects,
        ),
        ("archive_deleted_bytes", "Bytes of the archive objects deleted.", &stores.deleted_bytes),
        (
            "archive_deleted_manifests",
            "Manifests that this broker's collector has deleted.",
            &stores.deleted_manifests,
        ),
    ];
    counters.into_iter().try_for_each(|(name, help, counter)| {
        counter.encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)
    })
}
