//! `mqctl policy`: arguments for the queues and exchanges whose names match a pattern.

use anyhow::ensure;
use mq_client::v1::{self, DeletePolicyRequest, SetPolicyRequest};

use super::deletions;
use crate::{
    cli::vhost::{Policy, PolicyDelete, PolicySet},
    json::exchange::{AffectedQueues, Changed},
    json::{self, converted},
    output::counted,
    session::Session,
    table::Table,
};

pub(super) async fn run(session: &Session, command: Policy) -> anyhow::Result<()> {
    match command {
        Policy::List { vhost, .. } => list(session, vhost).await,
        Policy::Set(args) => set(session, args).await,
        Policy::Delete(args) => delete(session, args).await,
    }
}

async fn list(session: &Session, vhost: Option<String>) -> anyhow::Result<()> {
    let listed = session.call(session.client.list_policies(vhost.as_deref())).await?;
    let policies: Vec<json::exchange::Policy> = converted(listed);
    session.output.print(&policies, |_| {
        Table::of(&policies)
            .column("VHOST", |policy| &policy.virtual_host)
            .column("POLICY", |policy| &policy.name)
            .column("PATTERN", |policy| &policy.pattern)
            .column("FOR", |policy| &policy.apply_to)
            .column("PRIORITY", |policy| policy.priority)
            .column("DEFINITION", |policy| policy.definition.to_string())
            .text()
    })
}

async fn set(session: &Session, args: PolicySet) -> anyhow::Result<()> {
    let PolicySet { name, pattern, definition, apply_to, priority, create_only, yes, dry_run, host } = args;
    let policy =
        v1::Policy { virtual_host: host.vhost, name: name.clone(), pattern, apply_to, priority, definition };
    let change = async |allow_deletions| {
        let request = SetPolicyRequest {
            policy: Some(policy.clone()),
            validate_only: dry_run,
            allow_deletions,
            create_only,
        };
        session.client.set_policy(request).await
    };
    let response = deletions::change_with_consent(session, yes, change).await??;
    deletions::warn(session, &response.deletions);

    let queue_count = response.queue_count;
    let done = if dry_run { "would set" } else { "set" };
    session.say(&format!("{done} the policy {name}, for {} so far", counted(queue_count, "queue")));
    session.output.print_json(&AffectedQueues { queue_count, dry_run })
}

async fn delete(session: &Session, args: PolicyDelete) -> anyhow::Result<()> {
    let PolicyDelete { name, yes, dry_run, host } = args;
    let change = async |allow_deletions| {
        let request = DeletePolicyRequest {
            virtual_host: host.vhost.clone(),
            name: name.clone(),
            validate_only: dry_run,
            allow_deletions,
        };
        session.client.delete_policy(request).await
    };
    let response = deletions::change_with_consent(session, yes, change).await??;
    deletions::warn(session, &response.deletions);

    let existed = response.existed;
    ensure!(
        existed,
        "there is no policy {name:?} in the virtual host {:?}; see mqctl policy list",
        host.vhost
    );
    session.say(&format!("{} the policy {name}", if dry_run { "would delete" } else { "deleted" }));
    session.output.print_json(&Changed { existed, dry_run })
}
