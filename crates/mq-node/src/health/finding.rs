//! A problem that a health check has found.

use mq_model::image::{PartitionInfo, Topic};
use mq_types::{BrokerId, FindingCode};

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Worth knowing; nothing has to be done.
    Info,
    /// Everything works, but with less safety or speed than promised.
    Warning,
    /// Something does not work.
    Error,
}

/// One problem that the health check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The name of a [`FindingCode`]. A broker of another version may report one that this version does not know.
    pub code: String,
    /// The partition or broker that has the problem, e.g. `orders/3`.
    pub subject: String,
    /// What happened and what to do.
    pub message: String,
    /// How bad it is.
    pub severity: Severity,
    /// When the problem began or was first noticed, in ms since the Unix epoch; `None`: unknown.
    pub since_ms: Option<i64>,
}

impl Finding {
    /// A finding whose beginning is unknown.
    pub fn new(
        severity: Severity,
        code: FindingCode,
        subject: impl Into<String>,
        message: impl Into<String>,
    ) -> Finding {
        Finding {
            code: code.name().to_owned(),
            subject: subject.into(),
            message: message.into(),
            severity,
            since_ms: None,
        }
    }

    /// The same finding with its beginning.
    #[must_use]
    pub fn since(self, since_ms: Option<i64>) -> Finding {
        Finding { since_ms, ..self }
    }
}

/// The subject of findings about a broker.
pub fn broker_subject(broker: BrokerId) -> String {
    format!("broker {broker}")
}

/// The subject of findings about a partition.
pub fn partition_subject(topic: &Topic, partition: &PartitionInfo) -> String {
    format!("{}/{}", topic.name, partition.id)
}
