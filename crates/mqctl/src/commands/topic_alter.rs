//! `mqctl topic alter`: changes configs and adds partitions.

use mq_client::ClientError;
use mq_client::v1::{AddPartitionsRequest, AlterConfigsRequest, Config, ConfigScope, ConfigSource, Topic};

use super::{deletions, topic::config_table};
use crate::{cli::TopicAlter, json, output::counted, session::Session};

/// Changes configs before adding partitions, so that a refused config leaves the topic unchanged. The JSON is the topic
/// as it is after the change; with `--dry-run`, as it would be.
pub(super) async fn run(session: &Session, args: TopicAlter) -> anyhow::Result<()> {
    let TopicAlter { topic: name, set, unset, partitions, move_keys, yes, dry_run, .. } = args;
    let mut topic = session.topic(&name).await?;
    let would = if dry_run { "would change" } else { "changed" };
    let mut configs = Vec::new();
    let mut done = String::new();
    if !set.is_empty() || !unset.is_empty() {
        let keys: Vec<String> = set.iter().map(|(key, _)| key).chain(&unset).cloned().collect();
        let request = AlterConfigsRequest {
            scope: ConfigScope::Topic.into(),
            name: name.clone(),
            set: set.into_iter().collect(),
            unset,
            validate_only: dry_run,
            allow_deletions: false,
            topic_id: topic.topic_id.clone(),
        };
        match alter_configs(session, request, yes).await? {
            Ok(altered) => configs = altered,
            Err(error) => {
                let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
                return Err(session.explain_config(error, Some(&name), &keys).await);
            }
        }
        done = format!("{would} {} of {name}", keys.join(", "));
        session.say(&done);
    }
    if let Some(partition_count) = partitions {
        let (topic_id, before) = (topic.topic_id, topic.partition_count);
        let request = AddPartitionsRequest {
            topic: name.clone(),
            topic_id,
            partition_count,
            validate_only: dry_run,
            move_keys,
        };
        topic = session.wait_for(session.client.add_partitions(request)).await.map_err(|error| {
            let error = anyhow::Error::from(error);
            if done.is_empty() { error } else { error.context(format!("{done}, then")) }
        })?;
        let now = counted(partition_count, "partition");
        session.say(&match before == partition_count {
            true => format!("{name} has {now} already"),
            false => format!("{would} {name} from {before} to {now}"),
        });
    }
    set_configs(&mut topic, &configs);
    if !configs.is_empty() || session.output.is_json() {
        let configs: Vec<json::Config> = configs.into_iter().map(Into::into).collect();
        session.output.print(&[json::Topic::from(topic)], |wide| config_table(&configs, wide))?;
    }
    Ok(())
}

/// Changes the configs of a topic or their defaults, after asking if that can delete records. The inner error is the broker's.
pub(super) async fn alter_configs(
    session: &Session,
    request: AlterConfigsRequest,
    yes: bool,
) -> anyhow::Result<Result<Vec<Config>, ClientError>> {
    let change = async |allow_deletions| {
        session.client.alter_configs(AlterConfigsRequest { allow_deletions, ..request.clone() }).await
    };
    let outcome = deletions::change_with_consent(session, yes, change).await?;
    Ok(outcome.map(|response| {
        deletions::warn(session, &response.deletions);
        response.configs
    }))
}

/// Applies changed configs to a topic that was described before the change.
fn set_configs(topic: &mut Topic, changed: &[Config]) {
    for config in changed {
        if config.source() == ConfigSource::Self_ {
            topic.configs.insert(config.key.clone(), config.value.clone());
        } else {
            topic.configs.remove(&config.key);
        }
    }
}
