//! What each broker knows of its own replicas and problems. `survey` puts the reports together.

use crate::broker::Inner;
use crate::forward::{Reply, Request};
use crate::health::{self, Finding};
use futures::StreamExt;
use mq_auth::Session;
use mq_engine::PartitionView;
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

/// What brokers should report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReportRequest {
    /// The quorums whose views are wanted.
    pub(crate) quorums: Vec<QuorumId>,
    /// Whether each broker should check its health.
    pub(crate) findings: bool,
}

/// The report of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BrokerReport {
    /// The views of those wanted quorums of which the broker has a replica.
    pub(crate) views: BTreeMap<QuorumId, PartitionView>,
    /// The broker's own problems.
    pub(crate) findings: Vec<Finding>,
}

impl Inner {
    /// The reports of this broker, and of the connected ones that answer within `wait`.
    pub(crate) async fn reports(
        &self,
        session: &Session,
        request: ReportRequest,
        wait: Duration,
    ) -> BTreeMap<BrokerId, BrokerReport> {
        let mut reports = BTreeMap::new();
        let asked = Request::Report(request.clone());
        let mut replies = pin!(self.forwarding.ask(self.forwarding.connected(), session, &asked, wait));
        while let Some((broker, reply)) = replies.next().await {
            if let Reply::Report(report) = reply {
                reports.insert(broker, report);
            }
        }
        reports.insert(self.meta.broker_id, self.report(&request));
        reports
    }

    /// This broker's own report.
    pub(crate) fn report(&self, request: &ReportRequest) -> BrokerReport {
        let views = request.quorums.iter().filter_map(|&quorum| Some((quorum, self.views.view(quorum)?)));
        let findings = if request.findings { health::own_findings(self) } else { Vec::new() };
        BrokerReport { views: views.collect(), findings }
    }
}
