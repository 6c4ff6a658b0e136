//! Counts the messages of AMQP queues, for the confirmation of their deletion.

use mq_client::v1::{ListQueueStatsRequest, StatsPage};

use super::queue::summaries;
use crate::{output::counted, session::Session};

/// The largest page of statistics that a broker returns.
const PAGE_ROWS_MAX_COUNT: i32 = 1_000;

/// The queues of a virtual host that are about to be deleted.
#[derive(Clone, Copy)]
pub(super) enum Queues<'a> {
    Named(&'a str),
    All { count: i32 },
}

/// A phrase such as "5 messages". Queues that cannot be counted can still be deleted, so a failure only changes the phrase.
pub(super) async fn messages_text(session: &Session, host: &str, queues: Queues<'_>) -> String {
    let found = async { summaries(session, &topics_and_groups(session, host, queues).await?).await };
    let mut found = found.await.unwrap_or_default();
    let count: i64 = found.iter().map(|queue| queue.counts.total()).sum();

    // Lists omit exclusive queues, and the queues that the user may not describe.
    found.retain(|queue| queue.unavailable_partition_count == 0);
    let is_complete = match queues {
        Queues::Named(_) => !found.is_empty(),
        Queues::All { count } => found.len() >= count.unsigned_abs() as usize,
    };
    match count {
        _ if is_complete => counted(count, "message"),
        0 => "an unknown number of messages".to_owned(),
        _ => format!("at least {}", counted(count, "message")),
    }
}

/// Only the statistics map AMQP's names to topics. Their counts are not used, because they can lag.
async fn topics_and_groups(
    session: &Session,
    host: &str,
    queues: Queues<'_>,
) -> anyhow::Result<Vec<(String, String)>> {
    let name = match queues {
        Queues::Named(name) => Some(name),
        Queues::All { .. } => None,
    };
    let mut page = StatsPage {
        name_contains: name.unwrap_or_default().to_owned(),
        page_size: PAGE_ROWS_MAX_COUNT,
        ..StatsPage::default()
    };

    let mut found = Vec::new();
    loop {
        let request = ListQueueStatsRequest {
            page: Some(page.clone()),
            virtual_host: host.to_owned(),
            ..Default::default()
        };
        let listed = session.call(session.client.list_queue_stats(request)).await?;
        let wanted =
            listed.queues.into_iter().filter(|queue| name.is_none_or(|name| queue.amqp_name == name));
        found.extend(wanted.map(|queue| (queue.topic, queue.group)));

        page.skip += PAGE_ROWS_MAX_COUNT;
        if page.skip >= listed.total_count {
            return Ok(found);
        }
    }
}
