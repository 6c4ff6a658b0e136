//! `mqctl queue pause` and `resume`.

use std::collections::BTreeMap;

use jiff::Timestamp;
use mq_client::v1::ConfigureQueueRequest;
use mq_model::config::QueueConfig;

use super::queue::find;
use crate::{
    cli::queue::{OneQueue, QueuePause},
    json::queue::Altered,
    session::Session,
};

/// `queue pause`.
pub(super) async fn pause(session: &Session, args: QueuePause) -> anyhow::Result<()> {
    let (key, value, end) = match args.duration {
        Some(duration) => {
            let end = Timestamp::now().checked_add(duration)?;
            (QueueConfig::PAUSED_UNTIL_MS, end.as_millisecond().to_string(), Some(end))
        }
        None => (QueueConfig::PAUSED, true.to_string(), None),
    };
    let request = ConfigureQueueRequest { set: [(key.to_owned(), value)].into(), ..Default::default() };
    // A pause for a time does not end an operator's pause without one.
    let outcome = |configs: &BTreeMap<String, String>| match end {
        Some(end) if QueueConfig::of(configs).throttle.paused_until_ms < i64::MAX => {
            format!("is paused until {end:.0}")
        }
        _ => "is paused until mqctl queue resume".to_owned(),
    };
    configure(session, &args.queue, request, outcome).await
}

/// `queue resume`.
pub(super) async fn resume(session: &Session, args: OneQueue) -> anyhow::Result<()> {
    let unset = [QueueConfig::PAUSED, QueueConfig::PAUSED_UNTIL_MS].map(str::to_owned).into();
    configure(session, &args, ConfigureQueueRequest { unset, ..Default::default() }, |_| {
        "is not paused".to_owned()
    })
    .await
}

async fn configure(
    session: &Session,
    named: &OneQueue,
    change: ConfigureQueueRequest,
    outcome: impl FnOnce(&BTreeMap<String, String>) -> String,
) -> anyhow::Result<()> {
    // The request would create a queue whose name is mistyped.
    let queue = find(session, named).await?.summary;
    let request = ConfigureQueueRequest { topic: queue.topic.clone(), group: queue.group.clone(), ..change };
    let configs =
        session.call(session.client.configure_queue(request)).await?.queue.unwrap_or_default().configs;

    session.say(&format!("the queue of {} on {} {}", queue.group, queue.topic, outcome(&configs)));
    session.output.print_json(&Altered { topic: queue.topic, group: queue.group, configs })
}
