//! `mqctl explain`: why a partition makes no progress.

use mq_client::v1::{ExplainRequest, explain_request::Subject};

use super::cluster::findings_text;
use crate::{cli::cluster::ExplainPartition, exit::Exit, json, session::Session};

/// `explain partition`: prints the partition's problems, the most likely cause first.
pub(super) async fn partition(session: &Session, args: ExplainPartition) -> anyhow::Result<Exit> {
    let name = format!("{}/{}", args.partition.topic, args.partition.partition);
    let request = ExplainRequest { subject: Some(Subject::TopicPartition(args.partition)) };
    let findings = session.call(session.client.explain(request)).await?;
    let findings: Vec<_> = findings.into_iter().map(json::Finding::from).collect();
    let health = json::Health { healthy: findings.iter().all(|found| found.severity != "error"), findings };
    session.output.print(&health, |_| match health.findings.is_empty() {
        true => format!("{name} has a leader, and all its replicas are in sync"),
        false => findings_text(&health.findings),
    })?;
    Ok(if health.healthy { Exit::Ok } else { Exit::Unhealthy })
}
