//! Leads from a session to its calls on each subject. A handle only borrows the session, so it costs nothing.

use super::{
    AccessCalls, BrokerSession, ConfigCalls, DiagnosisCalls, GroupCalls, HalfCalls, KeyedCalls,
    OperationCalls, PublishCalls, QueueCalls, StatsCalls, TransactionCalls,
};
use crate::amqp::ExchangeCalls;
use mq_model::access::Operation::{AlterConfigs, DescribeConfigs};
use std::any::Any;
use std::sync::Arc;

impl BrokerSession {
    /// Consumer groups.
    pub fn groups(&self) -> GroupCalls<'_> {
        GroupCalls { client: self, is_kafka: false }
    }

    /// Consumer groups, with Kafka's authorization of subscriptions and lists.
    pub fn kafka_groups(&self) -> GroupCalls<'_> {
        GroupCalls { client: self, is_kafka: true }
    }

    /// Backups.
    pub fn backups(&self) -> super::BackupCalls<'_> {
        super::BackupCalls { client: self }
    }

    /// The addresses for RocketMQ's classic clients.
    pub fn routes(&self) -> super::RouteCalls<'_> {
        super::RouteCalls { client: self }
    }

    /// Jobs, with their IDs and outcomes.
    pub fn jobs(&self) -> super::JobCalls<'_> {
        super::JobCalls { client: self }
    }

    /// Recurring schedules.
    pub fn schedules(&self) -> super::ScheduleCalls<'_> {
        super::ScheduleCalls { client: self }
    }

    /// Queues.
    pub fn queues(&self) -> QueueCalls<'_> {
        QueueCalls { client: self, keeps_locks: false, client_name: "" }
    }

    /// What was attached to the broker as its exchanges; `None`: nothing of this type is.
    pub fn exchanges<T: ExchangeCalls>(&self) -> Option<Arc<T>> {
        let attached: Arc<dyn Any + Send + Sync> = self.parts.queues.exchanges.get()?;
        attached.downcast().ok()
    }

    /// Records that come one by one.
    pub fn publishing(&self) -> PublishCalls<'_> {
        PublishCalls { client: self }
    }

    /// Half messages and scheduled records.
    pub fn halves(&self) -> HalfCalls<'_> {
        HalfCalls { client: self }
    }

    /// The calls with an idempotency key.
    pub fn keyed(&self) -> KeyedCalls<'_> {
        KeyedCalls { client: self }
    }

    /// Transactions.
    pub fn transactions(&self) -> TransactionCalls<'_> {
        TransactionCalls { client: self }
    }

    /// Configs, to describe them.
    pub fn configs(&self) -> ConfigCalls<'_> {
        ConfigCalls { client: self, operation: DescribeConfigs }
    }

    /// Configs, to work out a change of them.
    pub fn configs_to_alter(&self) -> ConfigCalls<'_> {
        ConfigCalls { client: self, operation: AlterConfigs }
    }

    /// Counts of the records that a change of configs can delete.
    pub fn deletions(&self) -> super::DeletionCalls<'_> {
        super::DeletionCalls::new(self)
    }

    /// Users, roles, rules and quotas.
    pub fn access(&self) -> AccessCalls<'_> {
        AccessCalls { client: self }
    }

    /// Health, explanations and surveys.
    pub fn diagnosis(&self) -> DiagnosisCalls<'_> {
        DiagnosisCalls { client: self }
    }

    /// Lists with figures, and the history.
    pub fn stats(&self) -> StatsCalls<'_> {
        StatsCalls { client: self }
    }

    /// Transfers of leaders, recoveries, and the connections of clients.
    pub fn operations(&self) -> OperationCalls<'_> {
        OperationCalls { client: self }
    }
}
