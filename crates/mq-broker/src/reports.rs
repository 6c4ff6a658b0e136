//! What each broker knows of its own replicas and problems. `survey` puts the reports together.

use crate::survey::Surveyor;
use futures::StreamExt;
use mq_auth::Session;
use mq_node::{BrokerReport, ReportRequest};
use mq_types::BrokerId;
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

impl Surveyor {
    /// The reports of this broker, and of the connected ones that answer within `wait`.
    pub(crate) async fn reports(
        &self,
        session: &Session,
        request: ReportRequest,
        wait: Duration,
    ) -> BTreeMap<BrokerId, BrokerReport> {
        let mut reports = BTreeMap::new();
        let asked = request.clone();
        let mut replies =
            pin!(self.node.forwarding.ask(self.node.forwarding.connected(), session, &asked, wait));
        while let Some((broker, report)) = replies.next().await {
            reports.insert(broker, report);
        }
        reports.insert(self.node.meta.broker_id, self.node.local.report(&request));
        reports
    }
}
