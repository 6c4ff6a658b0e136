//! Gives out producer ids. A broker takes them from the controller in blocks, so most producers cost no write. What is
//! left of a block when the process ends is never used.

use crate::api::Error;
use mq_model::controller;
use mq_node::forward::{Caller, calls};
use mq_node::{NO_LEADER, Node};
use mq_types::ErrorReason;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

/// An older block is replaced before it is used. A partition that has lost its producers to corruption refuses the ids
/// of all earlier blocks, and its clients must get a good one before they give up.
const BLOCK_AGE_MAX: Duration = Duration::from_secs(10);
/// How long a producer waits for the replacement of a block that still has ids.
const REPLACEMENT_WAIT: Duration = Duration::from_millis(500);

/// The ids that are left, and when the controller was last asked.
#[derive(Default)]
struct Block {
    ids: Range<i64>,
    asked_at: Option<Instant>,
}

/// The producer ids that this broker has yet to give out.
pub(crate) struct ProducerIds {
    node: Arc<Node>,
    block: Mutex<Block>,
}

impl ProducerIds {
    pub(crate) fn new(node: Arc<Node>) -> ProducerIds {
        ProducerIds { node, block: Mutex::default() }
    }

    pub(crate) async fn new_producer_id(&self, caller: &Caller) -> Result<i64, Error> {
        self.node.check_running()?;
        let deadline = caller.waits_until.unwrap_or_else(|| Instant::now() + self.node.limits.leaders_wait());
        // Clients do not look for the controller's leader.
        let caller = Caller { only_leader: None, waits_until: Some(deadline), ..caller.clone() };
        // Held while the controller is asked, so that a wave of producers takes one block and not one each.
        let mut block = timeout_at(deadline, self.block.lock()).await.map_err(|_| NO_LEADER)?;
        if block.ids.is_empty() {
            *block =
                Block { ids: self.allocate_producer_ids(&caller).await?, asked_at: Some(Instant::now()) };
        } else if block.asked_at.is_some_and(|at| at.elapsed() > BLOCK_AGE_MAX) {
            block.asked_at = Some(Instant::now());
            if let Ok(Ok(ids)) = timeout(REPLACEMENT_WAIT, self.allocate_producer_ids(&caller)).await {
                block.ids = ids;
            }
        }
        // 0 is what a client sends that forgets to set its id.
        block.ids.find(|&id| id != 0).ok_or(Error::WRONG_REPLY)
    }

    async fn allocate_producer_ids(&self, caller: &Caller) -> Result<Range<i64>, Error> {
        let call = calls::ChangeMetadata(controller::Request::AllocateProducerIds);
        match self.node.router.call_leader(caller, call).await {
            Ok((reply, _)) => reply.try_into(),
            // A block that nobody has received does no harm, so the client may simply try again.
            Err(error) if error.reason() == ErrorReason::OutcomeUnknown => Err(NO_LEADER),
            Err(error) => Err(error),
        }
    }
}
