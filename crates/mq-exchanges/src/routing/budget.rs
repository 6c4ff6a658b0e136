//! Counts the work of routing one message, so that it has an end and holds up no other task.

use tokio::task::coop::consume_budget;

/// How many steps the lookups of a message with several routing keys may take together. An ordinary key takes some tens.
///
/// The rest of routing has no such limit, because its time is linear in the size of the topology. Otherwise whoever may
/// bind to an exchange could get all messages to it refused.
pub(crate) const KEY_STEPS_MAX_COUNT: usize = 250_000;
/// So many steps count as one of the 128 operations after which tokio lets other tasks run.
const STEPS_PER_OPERATION: usize = 16;
/// Decoding so many bytes of arguments counts as one step.
const BYTES_PER_STEP: usize = 16;

/// The work that is left for one message. A step is about one search among the bindings.
pub(super) struct Budget {
    key_steps_left: usize,
    /// The steps that tokio has not been told of.
    unreported_steps: usize,
}

/// The routing keys of a message take more than [`KEY_STEPS_MAX_COUNT`] steps.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OverBudget;

impl Budget {
    pub(super) fn new(key_steps_max: usize) -> Budget {
        Budget { key_steps_left: key_steps_max, unreported_steps: 0 }
    }

    /// Counts work that is done again for each routing key.
    pub(super) async fn spend_on_key(&mut self, steps: usize) -> Result<(), OverBudget> {
        self.key_steps_left = self.key_steps_left.checked_sub(steps).ok_or(OverBudget)?;
        self.spend(steps).await;
        Ok(())
    }

    /// Counts a look at an exchange or a binding that has these arguments.
    pub(super) async fn spend_on_arguments(&mut self, arguments: &[u8]) {
        self.spend(1 + arguments.len() / BYTES_PER_STEP).await;
    }

    async fn spend(&mut self, steps: usize) {
        self.unreported_steps += steps;
        while self.unreported_steps >= STEPS_PER_OPERATION {
            self.unreported_steps -= STEPS_PER_OPERATION;
            consume_budget().await;
        }
    }
}
