//! The demo's consumer group: one member reads half of the lines, commits and leaves, and a new member must go on exactly
//! there.

use super::{PARTITION_COUNT, TOPIC, counted, say_step};
use anyhow::{Context, ensure};
use mq_client::{Client, ConsumerOptions};

const GROUP: &str = "readers";

/// For each partition, the offset of the first record that the group has not processed.
type Positions = [usize; PARTITION_COUNT];

/// Reads all lines through the group, and fails if one is repeated, skipped or changed.
pub(super) async fn commit_and_resume(client: &Client, lines: &[&[u8]]) -> anyhow::Result<()> {
    let mut positions = Positions::default();

    let first_count = lines.len() / 2;
    run_member(client, lines, &mut positions, first_count).await?;
    let records = counted(first_count, "record");
    say_step("committed", &format!("a member of the group {GROUP} read {records}, committed, and left"));

    let rest_count = lines.len() - first_count;
    run_member(client, lines, &mut positions, rest_count).await?;
    say_step("resumed", &format!("a new member got the other {rest_count}, none twice and none skipped"));
    Ok(())
}

/// Joins the group, processes `count` records, commits and leaves. Only the brokers tell the member where to begin;
/// `positions` checks them.
async fn run_member(
    client: &Client,
    lines: &[&[u8]],
    positions: &mut Positions,
    count: usize,
) -> anyhow::Result<()> {
    let options = ConsumerOptions { commit_interval: None, ..ConsumerOptions::default() };
    let mut consumer = client.consumer(GROUP, [TOPIC], options).await?;

    let mut left_count = count;
    while left_count > 0 {
        let fetched = consumer.next().await?;
        let source = fetched.topic_partition.context("the group got records without their partition")?;
        let partition = usize::try_from(source.partition)?;
        let position = positions.get_mut(partition).context("the group got an unknown partition")?;
        for record in &fetched.records {
            if left_count == 0 {
                // Without this, the commit would cover the whole response.
                consumer.seek(TOPIC, source.partition, record.offset);
                break;
            }
            let line = lines.get(*position * PARTITION_COUNT + partition);
            ensure!(
                record.offset == *position as i64 && line == Some(&record.value()),
                "the group got {partition}/{}, which is not the line at {partition}/{position}",
                record.offset
            );
            *position += 1;
            left_count -= 1;
        }
    }

    consumer.commit().await?;
    Ok(consumer.close().await?)
}
