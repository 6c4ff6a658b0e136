//! Asks a broker about its replicas and problems.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_bounds, encode_bounds, variants};
use crate::forward::windows::Window;
use crate::health::finding::{Finding, Severity};
use crate::local::{BrokerReport, Local, ReportRequest};
use crate::partition::Bounds;
use mq_engine::{LogEnd, MemberView, PartitionView};
use mq_model::api::Error;
use mq_peer::wire::{call, response};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Index, Offset, QuorumId, ReplicaId, Term};

impl Request for ReportRequest {
    type Reply = BrokerReport;

    fn window(&self) -> Window {
        Window::Quick
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.report(&self))
    }
}

impl Codec<call::Report> for ReportRequest {
    fn into_wire(self, _: &mut Attached) -> call::Report {
        call::Report {
            quorums: self.quorums.iter().map(|quorum| quorum.0).collect(),
            findings: self.findings,
        }
    }

    fn from_wire(message: call::Report, _: Attached) -> Option<Self> {
        let quorums = message.quorums.into_iter().map(QuorumId).collect();
        Some(ReportRequest { quorums, findings: message.findings })
    }
}

impl Codec<response::Report> for BrokerReport {
    fn into_wire(self, _: &mut Attached) -> response::Report {
        response::Report {
            views: self.views.iter().map(|(quorum, view)| (quorum.0, encode_view(view))).collect(),
            findings: self.findings.into_iter().map(encode_finding).collect(),
        }
    }

    fn from_wire(message: response::Report, _: Attached) -> Option<Self> {
        let views = message.views.iter().map(|(quorum, view)| Some((QuorumId(*quorum), decode_view(view)?)));
        let findings = message.findings.into_iter().map(decode_finding).collect::<Option<_>>()?;
        Some(BrokerReport { views: views.collect::<Option<_>>()?, findings })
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
    let member = |&MemberView { replica, voter, incoming, in_sync, lag_entries, behind_since_ms }| {
        response::Member { replica: replica.0, voter, incoming, in_sync, lag_entries, behind_since_ms }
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
    let member = |&response::Member { replica, voter, incoming, in_sync, lag_entries, behind_since_ms }| {
        MemberView { replica: ReplicaId(replica), voter, incoming, in_sync, lag_entries, behind_since_ms }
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
        archive: Default::default(),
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
    response::Finding { code, subject, message, severity: encode_severity(severity), since_ms }
}

fn decode_finding(finding: response::Finding) -> Option<Finding> {
    let severity = decode_severity(finding.severity())?;
    let response::Finding { code, subject, message, since_ms, .. } = finding;
    Some(Finding { code, subject, message, severity, since_ms })
}

variants!(encode_severity, decode_severity: Severity => response::Severity {
    Info => Info, Warning => Warning, Error => Error
});
