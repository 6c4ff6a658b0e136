//! `mqctl queue reasons`, and the filter by which other commands select dead letters.

use anyhow::bail;
use mq_client::v1::{CountDeadLettersRequest, CountDeadLettersResponse, DeathCause, DeathFilter};

use super::queue::find;
use crate::{
    cli::queue::{Cause, OneQueue, OnlyDeaths},
    json::queue::{DeathCount, DeathCounts},
    output::counted,
    session::Session,
    table::{Table, or_dash},
};

pub(super) async fn run(session: &Session, args: OneQueue) -> anyhow::Result<()> {
    let queue = find(session, &args).await?.summary;
    let request = CountDeadLettersRequest { topic: queue.topic, group: queue.group, ..Default::default() };
    let CountDeadLettersResponse { counts, other_count, incomplete_partitions } =
        session.call(session.client.count_dead_letters(request)).await?;

    let found = DeathCounts {
        counts: counts.into_iter().map(DeathCount::from).collect(),
        other_count,
        incomplete_partitions,
    };
    session.output.print(&found, |_| {
        Table::of(&found.counts)
            .column("COUNT", |it| it.count)
            .column("CAUSE", |it| or_dash(it.cause))
            .column("REASON", |it| &it.reason)
            .text()
    })?;

    if other_count > 0 {
        session.say(&format!("further reasons are not listed ({})", counted(other_count, "dead letter")));
    }
    if !found.incomplete_partitions.is_empty() {
        session.say(&format!("the partitions {:?} were not counted completely", found.incomplete_partitions));
    }
    Ok(())
}

/// `None`: the arguments select all dead letters.
pub(super) fn filter_of(OnlyDeaths { cause, reason }: OnlyDeaths) -> Option<DeathFilter> {
    let cause = match cause {
        None if reason.is_none() => return None,
        None => DeathCause::Unspecified,
        Some(Cause::Rejected) => DeathCause::Rejected,
        Some(Cause::Exhausted) => DeathCause::Exhausted,
        Some(Cause::Expired) => DeathCause::Expired,
        Some(Cause::Overflow) => DeathCause::Overflow,
    };
    Some(DeathFilter { cause: cause.into(), reason })
}

/// How many dead letters the request selects. Fails if that is not known, since the user would agree to too few.
pub(super) async fn count(session: &Session, request: CountDeadLettersRequest) -> anyhow::Result<i64> {
    let found = session.call(session.client.count_dead_letters(request)).await?;
    if let Some(partition) = found.incomplete_partitions.first() {
        bail!("nothing was changed, because the dead letters of partition {partition} cannot all be counted");
    }
    Ok(found.counts.iter().map(|it| it.count).sum::<i64>() + found.other_count)
}
