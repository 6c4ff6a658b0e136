//! `mqctl queue pause` and `resume`.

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
    let queue = configure(session, &args.queue, request).await?;

    // A pause for a time does not end an operator's pause without one.
    let outcome = match end {
        Some(end) if QueueConfig::of(&queue.configs).throttle.paused_until_ms < i64::MAX => {
            format!("is paused until {end:.0}")
        }
        _ => "is paused until mqctl queue resume".to_owned(),
    };
    report(session, &queue, &outcome)
}

/// `queue resume`.
pub(super) async fn resume(session: &Session, args: OneQueue) -> anyhow::Result<()> {
    let unset = [QueueConfig::PAUSED, QueueConfig::PAUSED_UNTIL_MS].map(str::to_owned).into();
    let queue = configure(session, &args, ConfigureQueueRequest { unset, ..Default::default() }).await?;
    report(session, &queue, "is not paused")
}

async fn configure(
    session: &Session,
    named: &OneQueue,
    change: ConfigureQueueRequest,
) -> anyhow::Result<Altered> {
    // The request would create a queue whose name is mistyped.
    let queue = find(session, named).await?.summary;
    let request = ConfigureQueueRequest { topic: queue.topic.clone(), group: queue.group.clone(), ..change };
    let configs =
        session.call(session.client.configure_queue(request)).await?.queue.unwrap_or_default().configs;
    Ok(Altered { topic: queue.topic, group: queue.group, configs })
}

fn report(session: &Session, queue: &Altered, outcome: &str) -> anyhow::Result<()> {
    session.say(&format!("the queue of {} on {} {outcome}", queue.group, queue.topic));
    session.output.print_json(queue)
}
