//! What the controller's leader tells operators about its work. Kept in memory; the types are their own wire format.

use mq_model::image::Catalog;
use prost::Message;

/// How backups, restores and the collector stand.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Status {
    /// The backup that is being taken.
    #[prost(message, required, tag = "1")]
    pub backup: Progress,
    /// The restore that is under way.
    #[prost(message, required, tag = "2")]
    pub restore: Progress,
    /// Only the problem counts.
    #[prost(message, required, tag = "3")]
    pub collector: Progress,
    /// Whether another cluster seems to use the archive, so that nothing is deleted.
    #[prost(bool, tag = "4")]
    pub is_contested: bool,
    /// Damage that the collector has found and the catalog does not record, such as a corrupt manifest; empty: none.
    #[prost(string, tag = "5")]
    pub damage: String,
    /// For how long the last backup has held back the commits of transactions.
    #[prost(uint64, tag = "6")]
    pub hold_ms: u64,
}

/// How far some work has come.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Progress {
    /// How much is done.
    #[prost(uint64, tag = "1")]
    pub done_bytes: u64,
    /// About how much there is in all.
    #[prost(uint64, tag = "2")]
    pub total_bytes: u64,
    /// Why the last attempt has failed; empty: it has not.
    #[prost(string, tag = "3")]
    pub problem: String,
    /// How many attempts in a row have failed.
    #[prost(uint32, tag = "4")]
    pub failures_count: u32,
    /// Which work has failed: the name of a backup, or the token of a restore.
    #[prost(string, tag = "5")]
    pub failed_job: String,
}

impl Progress {
    /// Whether more attempts have failed than a change of leaders explains.
    pub fn is_stuck(&self) -> bool {
        self.failures_count >= 6
    }
}

impl Status {
    /// What [`Status::is_contested`] means for an operator.
    pub const CONTESTED: &str = "a copy of this cluster uses the archive, or this cluster was rolled back, so deletion is \
        suspended; shut down the copy permanently, then run `mqctl store claim`";

    /// The keeper's jobs, each with its name for people.
    pub fn jobs(&self) -> [(&'static str, &Progress); 3] {
        [
            ("taking a backup", &self.backup),
            ("the restore", &self.restore),
            ("the collector", &self.collector),
        ]
    }

    /// Without the failures of earlier jobs: the keeper notices a new one only when it next looks at the catalog.
    pub fn as_of(mut self, catalog: &Catalog) -> Status {
        for (progress, job) in
            [(&mut self.backup, &catalog.wanted_name), (&mut self.restore, &restore_job(catalog))]
        {
            if progress.failures_count > 0 && progress.failed_job != *job {
                *progress = Progress::default();
            }
        }
        self
    }
}

/// Each request for a standby's promotion is a job of its own.
pub(crate) fn restore_job(catalog: &Catalog) -> String {
    let promotion = catalog.standby().and_then(|standby| standby.promotion).map(|promotion| promotion.token);
    let token = promotion.or(catalog.restore.as_ref().map(|restore| restore.token));
    token.map(|token| token.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_backup_does_not_inherit_the_failures_of_the_one_before() {
        let backup = Progress { failures_count: 9, failed_job: "old".to_owned(), ..Progress::default() };
        let status = Status { backup, ..Status::default() };
        for (name, is_stuck) in [("old", true), ("new", false)] {
            let catalog = Catalog { wanted_name: name.to_owned(), ..Catalog::default() };
            assert_eq!(status.clone().as_of(&catalog).backup.is_stuck(), is_stuck);
        }
    }
}
