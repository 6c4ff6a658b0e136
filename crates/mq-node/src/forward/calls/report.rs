//! Asks a broker about its replicas and problems.

use crate::finding::{Finding, Severity};
use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::{BrokerReport, Local, ReportRequest};
use crate::partition::{Bounds, ResolvedPartition};
use mq_engine::api::Error;
use mq_engine::{LogEnd, MemberView, PartitionView};
use mq_peer::wire::{call, response};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Batch, Index, Offset, QuorumId, ReplicaId, Term};

impl Call for ReportRequest {
    type Reply = BrokerReport;
    type Message = call::Report;

    fn window(&self) -> Window {
        Window::Quick
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.report(&self))
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        let quorums = self.quorums.iter().map(|quorum| quorum.0).collect();
        WireRequest::Report(call::Report { quorums, findings: self.findings })
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        let quorums = message.quorums.into_iter().map(QuorumId).collect();
        Some(ReportRequest { quorums, findings: message.findings })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Report(response::Report {
            views: reply.views.iter().map(|(quorum, view)| (quorum.0, encode_view(view))).collect(),
            findings: reply.findings.into_iter().map(encode_finding).collect(),
        })
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Report(report) = reply else { return None };
        let views = report.views.iter().map(|(quorum, view)| Some((QuorumId(*quorum), decode_view(view)?)));
        let findings = report.findings.into_iter().map(decode_finding);
        Some(BrokerReport {
            views: views.collect::<Option<_>>()?,
            findings: findings.collect::<Option<_>>()?,
        })
    }
}

fn encode_view(view: &PartitionView) -> response::View {
    let health = match view.health {
        ReplicaHealth::Sound => response::Health::Sound,
        ReplicaHealth::Damaged => response::Health::Damaged,
        ReplicaHealth::Deleted => response::Health::Deleted,
        ReplicaHealth::Lost(LostReason::CorruptEnd) => response::Health::LostCorruptEnd,
        ReplicaHealth::Lost(LostReason::MissingSegment) => response::Health::LostMissingSegment,
        ReplicaHealth::Lost(LostReason::AcceptedElsewhere) => response::Health::LostAcceptedElsewhere,
        // An older broker would drop the whole report for a health that it does not know.
        ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged | LostReason::Diverged) => {
            response::Health::LostShorterThanAcknowledged
        }
        ReplicaHealth::Lost(LostReason::BadSnapshot) => response::Health::LostBadSnapshot,
        ReplicaHealth::Lost(LostReason::UnknownState) => response::Health::LostUnknownState,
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
        response::Health::Sound => ReplicaHealth::Sound,
        response::Health::Damaged => ReplicaHealth::Damaged,
        response::Health::Deleted => ReplicaHealth::Deleted,
        response::Health::LostCorruptEnd => ReplicaHealth::Lost(LostReason::CorruptEnd),
        response::Health::LostMissingSegment => ReplicaHealth::Lost(LostReason::MissingSegment),
        response::Health::LostAcceptedElsewhere => ReplicaHealth::Lost(LostReason::AcceptedElsewhere),
        response::Health::LostShorterThanAcknowledged => {
            ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged)
        }
        response::Health::LostBadSnapshot => ReplicaHealth::Lost(LostReason::BadSnapshot),
        response::Health::LostUnknownState => ReplicaHealth::Lost(LostReason::UnknownState),
        response::Health::Unspecified => return None,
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
