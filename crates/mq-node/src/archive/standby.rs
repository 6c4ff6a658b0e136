//! The findings and the metrics of a standby, and of a primary that has handed over to one.

use crate::clock::wall_ms;
use crate::health::finding::{Finding, Severity};
use mq_model::image::{Catalog, Schedule, Standby};
use mq_types::FindingCode;

const SUBJECT: &str = "cluster";

/// The first copy does not count, since it takes as long as a restore.
fn is_lagging(standby: &Standby) -> bool {
    standby.applied().is_some()
        && standby.lag_ms(wall_ms()) > Schedule::overdue_after_ms(standby.begun.every_ms)
}

pub(super) fn finding(catalog: &Catalog) -> Option<Finding> {
    if catalog.hand_over.is_some() {
        let message = "writes are refused because of a switchover; promote the standby, or run \
            `mqctl standby hand-over --cancel`";
        return Some(Finding::new(Severity::Warning, FindingCode::HandedOver, SUBJECT, message.to_owned()));
    }
    let standby = catalog.standby()?;
    let lag_seconds = standby.lag_ms(wall_ms()) / 1_000;
    let message = match standby.applied() {
        Some(_) => format!("this standby is {lag_seconds} s behind its primary; see `mqctl standby status`"),
        None => format!(
            "this standby has been copying its first backup for {lag_seconds} s; see `mqctl standby status`"
        ),
    };
    Some(if is_lagging(standby) {
        Finding::new(Severity::Warning, FindingCode::StandbyLagging, SUBJECT, message)
    } else {
        Finding::new(Severity::Info, FindingCode::Standby, SUBJECT, message)
    })
}

/// The name, help text and value of each gauge.
pub(super) fn gauges(catalog: &Catalog) -> [(&'static str, &'static str, u64); 3] {
    let standby = catalog.standby();
    [
        ("standby", "1 while this cluster is a standby.", standby.is_some().into()),
        (
            "standby_lag_seconds",
            "The age of the last backup that this standby has applied, or the duration of its first copy; 0 on a primary.",
            standby.map_or(0, |standby| standby.lag_ms(wall_ms()) / 1_000),
        ),
        (
            "standby_lagging",
            "1 while the standby's lag exceeds two of the primary's backup intervals plus one minute.",
            standby.is_some_and(is_lagging).into(),
        ),
    ]
}
