//! Leads from a session to its calls on each subject. A handle only borrows the session, so it costs nothing.

use super::{
    AccessCalls, BrokerSession, DiagnosisCalls, GroupCalls, OperationCalls, QueueCalls, TransactionCalls,
};

impl BrokerSession {
    /// Consumer groups.
    pub fn groups(&self) -> GroupCalls<'_> {
        GroupCalls { client: self }
    }

    /// Queues.
    pub fn queues(&self) -> QueueCalls<'_> {
        QueueCalls { client: self }
    }

    /// Transactions.
    pub fn transactions(&self) -> TransactionCalls<'_> {
        TransactionCalls { client: self }
    }

    /// Users, roles, rules and quotas.
    pub fn access(&self) -> AccessCalls<'_> {
        AccessCalls { client: self }
    }

    /// Health, explanations and surveys.
    pub fn diagnosis(&self) -> DiagnosisCalls<'_> {
        DiagnosisCalls { client: self }
    }

    /// Transfers of leaders, recoveries, and the connections of clients.
    pub fn operations(&self) -> OperationCalls<'_> {
        OperationCalls { client: self }
    }
}
