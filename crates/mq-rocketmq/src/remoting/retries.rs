//! A message that a consumer has failed on goes to its group's topic for retries after a delay, or to its dead letters.

use super::call::Call;
use super::delivery::{self, Position, QuorumPosition};
use super::frame::Frame;
use super::names::{self, DEAD_LETTERS_PREFIX, RETRY_PREFIX};
use super::properties::{DELAY_LEVEL, FIRST_ID, FIRST_TOPIC};
use super::reply::{Answer, Code, Outgoing, refusal};
use crate::content::Content;
use crate::retries::RETRY_SECONDS;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::{FetchedRecords, Isolation, ResolvedPartition, wall_ms};

/// How often a message is tried again, unless its consumer says.
pub(super) const RETRIES_MAX_COUNT: i32 = 16;
/// The delay level of the first retry. Each further one has the next.
const FIRST_LEVEL: i64 = 3;
/// The memory that a message is charged with while it is copied.
const COPY_BYTES: usize = 1 << 20;

/// What becomes of a message that has failed.
pub(super) enum Fate {
    Retry { level: i64 },
    Dead,
}

/// The delay of a level, in ms. The levels begin with 1, and those beyond the last are as that.
pub(super) fn delay_ms_of(level: i64) -> i64 {
    i64::from(RETRY_SECONDS[level.clamp(1, RETRY_SECONDS.len() as i64) as usize - 1]) * 1_000
}

/// The topic of the message that is sent back, as clients name it, and the message's position.
fn locate(call: &Call, request: &Frame, group: &str) -> Answer<(String, Position)> {
    let number = request.number("offset")?;
    let unknown = || {
        refusal(
            Code::SystemError,
            format!("the topic of the failed message at commit log offset {number} is unknown"),
        )
    };
    if let Some(QuorumPosition { quorum, offset }) = QuorumPosition::from_number(number) {
        let image = call.broker.image();
        let (topic, partition) = image.partition(quorum).ok_or_else(unknown)?;
        let position = Position { is_retry: false, partition: partition.id.0, offset };
        return Ok((names::for_clients(&topic.name), position));
    }

    let position = Position::from_number(number);
    let topic = match request.fields.get("originTopic") {
        _ if position.is_retry => format!("{RETRY_PREFIX}{group}"),
        Some(topic) => topic.to_owned(),
        None => call.consumer(group)?.only_topic().ok_or_else(unknown)?,
    };
    Ok((topic, position))
}

pub(super) async fn send_back(call: Call, request: Frame) -> Answer<Outgoing> {
    let group = request.text("group")?;
    let (topic, position) = locate(&call, &request, group)?;
    let from = call.partition(&topic, position.partition.into())?;

    let _memory = call.client.budget.acquire_in_time(COPY_BYTES).await?;
    let reader = call.broker.reading(Isolation::Committed);
    let (found, _) =
        reader.fetch_records(&from, position.offset.as_i64(), 1, FetchedRecords::next_record).await?;
    let record = found.map(|(record, _)| record).filter(|record| record.offset == position.offset);
    let content = record.map(|record| delivery::content_in(&call, &from, record)).transpose()?;
    let is_meant = |content: &Content| {
        request.fields.get("originMsgId").is_none_or(|id| content.id.as_deref() == Some(id))
    };
    let missing = || {
        refusal(
            Code::SystemError,
            format!("{from} does not have the failed message at offset {}", position.offset),
        )
    };
    let mut content = content.filter(is_meant).ok_or_else(missing)?;

    let is_exhausted = content.retries_count >= request.number_or("maxReconsumeTimes", RETRIES_MAX_COUNT)?;
    let fate = match request.number("delayLevel")? {
        level if is_exhausted || level < 0 => Fate::Dead,
        0 => Fate::Retry { level: FIRST_LEVEL + i64::from(content.retries_count) },
        level => Fate::Retry { level },
    };
    content.retries_count = content.retries_count.saturating_add(1);
    content.classic_properties.entry(FIRST_TOPIC.to_owned()).or_insert(topic);
    let first_id = delivery::offset_id(call.client.store_host, position.to_number());
    content.classic_properties.entry(FIRST_ID.to_owned()).or_insert(first_id);
    store(&call, group, content, fate).await.map(|()| Outgoing::success())
}

/// Stores a message that has failed in this group.
pub(super) async fn store(call: &Call, group: &str, mut content: Content, fate: Fate) -> Answer<()> {
    call.broker.refuse_early(Operation::Read, ResourceType::Group, group)?;
    let prefix = if matches!(fate, Fate::Dead) { DEAD_LETTERS_PREFIX } else { RETRY_PREFIX };
    let topic = call.open_topic(&format!("{prefix}{group}")).await?;
    let to = ResolvedPartition::of(
        &topic,
        call.broker.publishing().keyless_partition(&topic, rand::random()).into(),
    )?;

    let stored = match fate {
        Fate::Dead => {
            content.classic_properties.remove(DELAY_LEVEL);
            content.due_ms = None;
            let record = content.into_record();
            call.broker.publishing().publish(&to, &record).await?.outcome().await
        }
        Fate::Retry { level } => {
            // A consumer that could not read the retry must keep the message.
            call.broker.refuse_early(Operation::Read, ResourceType::Topic, &topic.name)?;
            let due_ms = wall_ms() + if level > 0 { delay_ms_of(level) } else { 0 };
            content.classic_properties.insert(DELAY_LEVEL.to_owned(), level.to_string());
            content.due_ms = Some(due_ms);
            let record = content.into_record();
            call.broker.halves().schedule(&to, record, due_ms).await?.handle().await.map(drop)
        }
    };
    Ok(stored.inspect_err(|error| call.broker.count_rejection(error))?)
}
