//! `mqctl explain`: why a partition or a group makes no progress.

use mq_client::v1::{ExplainRequest, HealthFinding, TopicPartition, explain_request::Subject};
use mq_types::FindingCode;

use super::{
    cluster::findings_text,
    group::{call, members_text},
};
use crate::{exit::Exit, json, session::Session};

/// `explain partition`: prints the partition's problems, the most likely cause first.
pub(super) async fn partition(session: &Session, partition: TopicPartition) -> anyhow::Result<Exit> {
    let name = format!("{}/{}", partition.topic, partition.partition);
    let request = ExplainRequest { subject: Some(Subject::TopicPartition(partition)) };
    let health = health(session.call(session.client.explain(request)).await?);
    session.output.print(&health, |_| match health.findings.is_empty() {
        true => format!("{name} has a leader, and all its replicas are in sync"),
        false => findings_text(&health.findings),
    })?;
    Ok(if health.healthy { Exit::Ok } else { Exit::Unhealthy })
}

/// `explain group`: prints the group's problems, the worst first, and who holds what.
pub(super) async fn group(session: &Session, group: &str) -> anyhow::Result<Exit> {
    let request = ExplainRequest { subject: Some(Subject::Group(group.to_owned())) };
    let health = health(call(session, group, session.client.explain(request)).await?);
    let unavailable = FindingCode::CoordinatorUnavailable.name();
    let described = match health.findings.iter().any(|found| found.code == unavailable) {
        true => None,
        false => session.wait_for(session.client.describe_group(group)).await.ok(),
    };
    let members = described.map(|described| json::group::Description::from(described).members);
    let explained = json::group::Explanation { health, members };
    session.output.print(&explained, |wide| {
        let problems = match explained.health.findings.as_slice() {
            [] => format!("all members of {group} are alive and keep up"),
            findings => findings_text(findings),
        };
        match explained.members.as_deref() {
            None | Some([]) => problems,
            Some(members) => format!("{problems}\n\n{}", members_text(members, wide)),
        }
    })?;
    Ok(if explained.health.healthy { Exit::Ok } else { Exit::Unhealthy })
}

fn health(findings: Vec<HealthFinding>) -> json::Health {
    let findings: Vec<_> = findings.into_iter().map(json::Finding::from).collect();
    json::Health { healthy: findings.iter().all(|found| found.severity != "error"), findings }
}
