//! The report of a broker on the wire.

use super::{decode_bounds, encode_bounds};
use crate::finding::{Finding, Severity};
use crate::local::BrokerReport;
use crate::partition::Bounds;
use mq_engine::{LogEnd, MemberView, PartitionView};
use mq_peer::wire::response::{self, Health};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Index, Offset, QuorumId, ReplicaId, Term};

pub(super) fn encode_report(report: BrokerReport) -> response::Report {
    response::Report {
        views: report.views.iter().map(|(quorum, view)| (quorum.0, encode_view(view))).collect(),
        findings: report.findings.into_iter().map(encode_finding).collect(),
    }
}

pub(super) fn decode_report(report: response::Report) -> Option<BrokerReport> {
    let views = report.views.iter().map(|(quorum, view)| Some((QuorumId(*quorum), decode_view(view)?)));
    let findings = report.findings.into_iter().map(decode_finding);
    Some(BrokerReport { views: views.collect::<Option<_>>()?, findings: findings.collect::<Option<_>>()? })
}

fn encode_view(view: &PartitionView) -> response::View {
    let health = match view.health {
        ReplicaHealth::Sound => Health::Sound,
        ReplicaHealth::Damaged => Health::Damaged,
        ReplicaHealth::Deleted => Health::Deleted,
        ReplicaHealth::Lost(LostReason::CorruptEnd) => Health::LostCorruptEnd,
        ReplicaHealth::Lost(LostReason::MissingSegment) => Health::LostMissingSegment,
        ReplicaHealth::Lost(LostReason::AcceptedElsewhere) => Health::LostAcceptedElsewhere,
        // An older broker would drop the whole report for a health that it does not know.
        ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged | LostReason::Diverged) => {
            Health::LostShorterThanAcknowledged
        }
        ReplicaHealth::Lost(LostReason::BadSnapshot) => Health::LostBadSnapshot,
        ReplicaHealth::Lost(LostReason::UnknownState) => Health::LostUnknownState,
    };
    let member = |&MemberView { replica, voter, in_sync, lag_entries, behind_since_ms }| response::Member {
        replica: replica.0,
        voter,
        in_sync,
        lag_entries,
        behind_since_ms,
    };
    response::View {
        replica: view.replica.0,
        leader: view.leader.map(|leader| leader.0),
        bounds: Some(encode_bounds(Bounds::of(view))),
        serving: view.serving,
        health: health.into(),
        size_bytes: view.size_bytes,
        caught_up: view.caught_up,
        leader_changed_at_ms: view.leader_changed_at_ms,
        members: view.members.iter().map(member).collect(),
        log_end: view.log_end.map(|end| response::LogEnd {
            last_term: end.last_term.0,
            last_index: end.last_index.0,
            next_offset: end.next_offset.0,
        }),
    }
}

fn decode_view(view: &response::View) -> Option<PartitionView> {
    let health = match view.health() {
        Health::Sound => ReplicaHealth::Sound,
        Health::Damaged => ReplicaHealth::Damaged,
        Health::Deleted => ReplicaHealth::Deleted,
        Health::LostCorruptEnd => ReplicaHealth::Lost(LostReason::CorruptEnd),
        Health::LostMissingSegment => ReplicaHealth::Lost(LostReason::MissingSegment),
        Health::LostAcceptedElsewhere => ReplicaHealth::Lost(LostReason::AcceptedElsewhere),
        Health::LostShorterThanAcknowledged => ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged),
        Health::LostBadSnapshot => ReplicaHealth::Lost(LostReason::BadSnapshot),
        Health::LostUnknownState => ReplicaHealth::Lost(LostReason::UnknownState),
        Health::Unspecified => return None,
    };
    let member = |&response::Member { replica, voter, in_sync, lag_entries, behind_since_ms }| MemberView {
        replica: ReplicaId(replica),
        voter,
        in_sync,
        lag_entries,
        behind_since_ms,
    };
    let Bounds { log_start, high_watermark, last_stable, term } = decode_bounds(view.bounds?);
    Some(PartitionView {
        replica: ReplicaId(view.replica),
        leader: view.leader.map(ReplicaId),
        term,
        serving: view.serving,
        health,
        log_start,
        high_watermark,
        last_stable,
        outcomes: Default::default(),
        completeness: Default::default(),
        size_bytes: view.size_bytes,
        caught_up: view.caught_up,
        leader_changed_at_ms: view.leader_changed_at_ms,
        members: view.members.iter().map(member).collect(),
        log_end: view.log_end.map(|end| LogEnd {
            last_term: Term(end.last_term),
            last_index: Index(end.last_index),
            next_offset: Offset(end.next_offset),
        }),
    })
}

fn encode_finding(Finding { code, subject, message, severity, since_ms }: Finding) -> response::Finding {
    let severity = match severity {
        Severity::Info => response::Severity::Info,
        Severity::Warning => response::Severity::Warning,
        Severity::Error => response::Severity::Error,
    };
    response::Finding { code, subject, message, severity: severity.into(), since_ms }
}

fn decode_finding(finding: response::Finding) -> Option<Finding> {
    let severity = match finding.severity() {
        response::Severity::Info => Severity::Info,
        response::Severity::Warning => Severity::Warning,
        response::Severity::Error => Severity::Error,
        response::Severity::Unspecified => return None,
    };
    let response::Finding { code, subject, message, since_ms, .. } = finding;
    Some(Finding { code, subject, message, severity, since_ms })
}
