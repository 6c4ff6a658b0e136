//! Carries the permits of a queue with a rate limit from the leader of its first partition to a leader on this broker.

use crate::forward::{Caller, Router, calls};
use crate::partition::ResolvedPartition;
use crate::refusals::jittered;
use mq_auth::Session;
use mq_model::api::{Error, NO_LEADER_RETRY_MS};
use mq_model::queues::{Loan, Operation};
use mq_queues::Borrowing;
use mq_types::QuorumId;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the lender may take. No permit is valid for longer, so a later loan would be useless.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) async fn borrow(router: Arc<Router>, borrowing: Borrowing) {
    if let Err(error) = try_borrow(&router, borrowing).await {
        tracing::debug!(queue = borrowing.queue, %error, "a queue could not take its permits");
    }
}

async fn try_borrow(router: &Router, Borrowing { queue, request }: Borrowing) -> Result<(), Error> {
    let image = router.local.replicas.images.current();
    let Some((topic, info)) = image.partition(QuorumId(request.id.quorum)) else { return Ok(()) };
    let own = ResolvedPartition::of(topic, info.id.0.into())?;
    let call = calls::Queue {
        partition: ResolvedPartition::of(topic, 0)?,
        request: Operation::Borrow(request).on(queue),
    };

    let caller = Caller::new(Session::local("queues"));
    let nothing = Loan { id: request.id, count: 0, wait_ms: 0 };
    let loan = match timeout(ANSWER_TIME_MAX, router.call_leader(&caller, call)).await {
        Ok(Ok(reply)) => reply.try_into()?,
        Ok(Err(_)) | Err(_) => {
            let pause = jittered(Duration::from_millis(NO_LEADER_RETRY_MS.into()));
            Loan { wait_ms: pause.as_millis() as u32, ..nothing }
        }
    };

    // The time counts from the lender's answer, not from that of this shard, which may be waiting for its disk.
    let wait = sleep(Duration::from_millis(loan.wait_ms.into()));
    router.local.queues.call(&own, Operation::Lend(loan).on(queue)).await?;
    if loan.wait_ms > 0 {
        wait.await;
        router.local.queues.call(&own, Operation::Lend(nothing).on(queue)).await?;
    }
    Ok(())
}
