//! The call that asks whether a broker can stop.

use super::BrokerSession;
use super::amqp_rules::HIDDEN_NAME;
use crate::api::Error;
use crate::reports::ReportRequest;
use crate::stop_check::StopCheck;
use mq_auth::Permission;
use mq_engine::access::Operation::Describe;
use mq_types::{BrokerId, QuorumId};
use std::sync::Arc;

impl BrokerSession {
    /// Which quorums would have no majority in sync without this broker. Nothing is reserved: two brokers that ask at the
    /// same time may both be told that they can stop.
    ///
    /// # Errors
    /// The client may not describe the cluster, or there is no such broker.
    pub async fn check_stop(&self, broker: BrokerId) -> Result<StopCheck, Error> {
        self.count_if_error(self.authorize(Permission::cluster(Describe)))?;
        let is_confirmed = self.inner.confirmed_image(&self.caller).await.is_ok();
        let image = self.inner.images.current();
        if is_confirmed && !image.brokers.contains_key(&broker) {
            return self.count_if_error(Err(Error::UnknownBroker { broker: broker.0.into() }));
        }
        let partitions = image.partitions().filter(|(_, partition)| partition.assignment.involves(broker));
        let quorums =
            partitions.map(|(_, partition)| partition.quorum).chain([QuorumId::CONTROLLER]).collect();
        let request = ReportRequest { quorums, findings: false };
        let survey = self.inner.survey(self.session(), Arc::clone(&image), request).await;
        Ok(survey.check_stop(broker, is_confirmed, |topic| {
            if self.hides(&image, &topic.name) { HIDDEN_NAME } else { topic.name.as_str() }
        }))
    }
}
