//! The findings and the metrics of a cluster's role: a standby, a promoted one, or a primary that it replaces.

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

pub(super) fn findings(catalog: &Catalog) -> impl Iterator<Item = Finding> {
    [of_hand_over, of_successor, of_predecessor, of_retired_primary, of_lag]
        .map(|of| of(catalog))
        .into_iter()
        .flatten()
}

fn of_hand_over(catalog: &Catalog) -> Option<Finding> {
    let message = "writes are refused because of a switchover; promote the standby, or run \
        `mqctl standby hand-over --cancel`";
    let finding = Finding::new(Severity::Warning, FindingCode::HandedOver, SUBJECT, message.to_owned());
    // Once the standby is promoted, the finding about the successor has the advice.
    (catalog.hand_over.is_some() && !catalog.is_fenced()).then_some(finding)
}

fn of_successor(catalog: &Catalog) -> Option<Finding> {
    let id = &catalog.successor.as_ref()?.archive_id;
    let (state, choice) = match catalog.hand_over {
        Some(_) => ("refuses writes", "to accept writes again"),
        None => ("still accepts writes", "if that was a rehearsal"),
    };
    let message = format!(
        "the standby with archive {id} was promoted, and this cluster {state}; follow the new primary with \
         `mqctl standby start --archive {id} --replace`, or run `mqctl standby hand-over --cancel` {choice}"
    );
    Some(Finding::new(Severity::Warning, FindingCode::Replaced, SUBJECT, message))
}

fn of_predecessor(catalog: &Catalog) -> Option<Finding> {
    let predecessor = catalog.predecessor.as_ref().filter(|it| it.may_accept_writes())?;
    let remedy = if predecessor.notice.fences {
        "its store cannot be written, so the fence is still being tried; shut that cluster down"
    } else {
        "fence it with `mqctl standby promote --fence`"
    };
    let message = format!(
        "the former primary with archive {} may still accept writes; {remedy}, or dismiss this warning with \
         `mqctl standby hand-over --cancel`",
        predecessor.archive_id
    );
    Some(Finding::new(Severity::Warning, FindingCode::PrimaryNotFenced, SUBJECT, message))
}

fn of_retired_primary(catalog: &Catalog) -> Option<Finding> {
    let message = "the primary has handed over or was fenced, so its backups have no new records; promote this standby, \
        or run `mqctl standby stop` and start it again with the new primary's archive";
    let finding = Finding::new(Severity::Warning, FindingCode::PrimaryRetired, SUBJECT, message.to_owned());
    catalog.standby()?.begun.is_retired.then_some(finding)
}

fn of_lag(catalog: &Catalog) -> Option<Finding> {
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
pub(super) fn gauges(catalog: &Catalog) -> [(&'static str, &'static str, u64); 4] {
    let standby = catalog.standby();
    [
        (
            "writable_primary",
            "1 while this cluster is a primary that accepts writes.",
            catalog.why_not_writable().is_none().into(),
        ),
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
