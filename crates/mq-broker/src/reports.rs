//! What each broker knows of its own replicas and problems. Descriptions of the cluster are put together from that.

use crate::broker::Inner;
use crate::forward::{Reply, Request};
use crate::health::{self, Finding};
use crate::session::Session;
use futures::StreamExt;
use mq_engine::PartitionView;
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

/// How long other brokers have for their reports. Clients ask for a description just when a leader hangs.
const REPORT_WAIT: Duration = Duration::from_millis(250);

/// What brokers should report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportRequest {
    /// The quorums whose views are wanted.
    pub quorums: Vec<QuorumId>,
    /// Whether each broker should check its health.
    pub findings: bool,
}

/// The report of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerReport {
    /// The views of those wanted quorums of which the broker has a replica.
    pub views: BTreeMap<QuorumId, PartitionView>,
    /// The broker's own problems.
    pub findings: Vec<Finding>,
}

impl Inner {
    pub(crate) async fn reports(
        &self,
        session: &Session,
        brokers: Vec<BrokerId>,
        request: ReportRequest,
    ) -> BTreeMap<BrokerId, BrokerReport> {
        let mut reports = BTreeMap::new();
        let asked = Request::Report(request.clone());
        let mut replies = pin!(self.forwarding.ask(brokers, session, &asked, REPORT_WAIT));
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
        let findings = if request.findings { health::check(self) } else { Vec::new() };
        BrokerReport { views: views.collect(), findings }
    }
}
