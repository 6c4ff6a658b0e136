//! The finding about a damaged replica of this broker: what is corrupt, and whether it heals by itself.

use super::{Finding, Severity};
use crate::upkeep::corrupt_ranges::{CorruptionReport, HealingObstacle};
use mq_log::CorruptRange;
use mq_model::image::Assignment;
use mq_types::healing::Hole;
use mq_types::{BrokerId, FindingCode, QuorumId};
use std::path::Path;

/// Corrupt ranges of one log that a message names.
const RANGES_NAMED_MAX: usize = 3;

/// What this broker knows of a damaged replica.
pub(super) struct DamagedReplica<'a> {
    pub(super) quorum: QuorumId,
    pub(super) assignment: &'a Assignment,
    pub(super) broker: BrokerId,
    pub(super) data_dir: &'a Path,
    pub(super) report: CorruptionReport,
}

impl DamagedReplica<'_> {
    pub(super) fn finding(&self, subject: &str) -> Finding {
        let (severity, advice) = self.advice();
        let mut message = format!("broker {}'s copy {}. {advice}", self.broker, self.damage_text());
        let failure = self.report.obstacles.iter().find_map(|obstacle| match obstacle {
            HealingObstacle::Failure(error) => Some(error),
            HealingObstacle::NoGoodCopy(_) => None,
        });
        if let Some(error) = failure {
            message += &format!(
                ". Healing has failed, and will be retried: {error}. It needs space for a copy of the segment beyond the \
                 disk's reserve"
            );
        }
        Finding::new(severity, FindingCode::DamagedReplica, subject, message)
    }

    fn advice(&self) -> (Severity, String) {
        let dir = self.data_dir.display();
        let verify = format!("When the broker is stopped, `mqctl log verify {dir}` shows all corruption");
        let without_copy = self.report.obstacles.iter().find_map(|obstacle| match obstacle {
            HealingObstacle::NoGoodCopy(hole) => Some(hole),
            HealingObstacle::Failure(_) => None,
        });
        if let Some(Hole { base_offset, end_offset, .. }) = without_copy {
            let advice = format!(
                "No replica has a good copy of the entry at offset {base_offset}. Readers can seek to offset {end_offset}. \
                 The replica is healthy again once its log starts at offset {end_offset} or later. {verify}"
            );
            return (Severity::Error, advice);
        }
        let can_fetch = self.assignment.replicas.iter().any(|info| info.replica.broker() != self.broker);
        if can_fetch || !self.may_hide_records() {
            let advice = "It is repaired automatically as soon as a broker with an intact copy responds. Start any broker \
                          that is down, and check the disk";
            (Severity::Warning, advice.to_owned())
        } else {
            let advice =
                "No other copy is healthy. Reads of corrupt records can fail, and readers can seek past them";
            (Severity::Error, format!("{advice}. {verify}"))
        }
    }

    /// The controller and the coordinators heal from their memory. Headers, indexes and snapshots need no peer either.
    fn may_hide_records(&self) -> bool {
        let CorruptionReport { ranges, has_more, .. } = &self.report;
        self.quorum.is_partition()
            && (ranges.is_empty() || *has_more || ranges.iter().any(CorruptRange::has_records))
    }

    /// Which ranges of the log are corrupt.
    fn damage_text(&self) -> String {
        let (dir, ranges) = (self.data_dir.display(), &self.report.ranges);
        let named: Vec<String> = ranges.iter().take(RANGES_NAMED_MAX).map(ToString::to_string).collect();
        let what = match (named.is_empty(), ranges.len() - named.len()) {
            (true, _) => "is damaged, as was found earlier".to_owned(),
            (false, 0) => format!("is damaged; in {dir}: {}", named.join("; ")),
            (false, unnamed) => format!("is damaged; in {dir}: {}; and {unnamed} more", named.join("; ")),
        };
        match self.report.has_more {
            true => format!("{what}, and in places beyond those counted"),
            false => what,
        }
    }
}

#[cfg(test)]
mod tests;
