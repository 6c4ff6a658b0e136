//! `mqctl topic defaults`: shows and changes the cluster's defaults for the configs of topics.

use mq_client::v1::{AlterConfigsRequest, ConfigScope, DescribeConfigsRequest};

use super::{topic::config_table, topic_alter::alter_configs};
use crate::{cli::TopicDefaults, json, session::Session};

/// Prints all defaults, or those that have changed.
pub(super) async fn run(session: &Session, args: TopicDefaults) -> anyhow::Result<()> {
    let TopicDefaults { set, unset, yes, dry_run, .. } = args;
    let (scope, name) = (ConfigScope::Cluster.into(), String::new());
    let keys = Vec::from_iter(set.iter().map(|(key, _)| key).chain(&unset).cloned());
    let configs = if keys.is_empty() {
        let request = DescribeConfigsRequest { scope, name, keys };
        session.wait_for(session.client.describe_configs(request)).await?
    } else {
        let set = set.into_iter().collect();
        let request =
            AlterConfigsRequest { scope, name, set, unset, validate_only: dry_run, ..Default::default() };
        let changed = alter_configs(session, request, yes).await??;
        let verb = if dry_run { "would change" } else { "changed" };
        session.say(&format!("{verb} the default of {}", keys.join(", ")));
        changed
    };
    let configs = Vec::from_iter(configs.into_iter().map(json::Config::from));
    session.output.print(&configs, |wide| config_table(&configs, wide))
}
