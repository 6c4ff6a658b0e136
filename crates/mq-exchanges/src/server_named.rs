//! Queues that the broker names. One that is also exclusive needs no rule: it belongs to its connection, and others can
//! only publish to it, if they were told its name. Since every user can declare such queues, they have a quota.

use crate::refusal::{PRECONDITION_FAILED, Refusal};
use mq_broker::amqp::{EXCLUSIVE_PREFIX, TrustedBroker};
use mq_broker::controller::Declare;
use parking_lot::Mutex;
use std::sync::Arc;

/// How many queues one user may have on one broker without a rule.
const QUEUES_PER_USER_MAX_COUNT: usize = 100;
/// The configs that bound each of those queues, the arguments that set them, and their highest values.
const LENGTHS_MAX: [(&str, &str, u64); 2] =
    [("length.max", "x-max-length", 10_000), ("length.max.bytes", "x-max-length-bytes", 16 << 20)];

/// The queues that clients of this broker have declared without a rule. They end with the broker, so nothing is stored.
#[derive(Default)]
pub(crate) struct QueuesWithoutRule(Mutex<Vec<Arc<CountedQueue>>>);

/// A queue that counts towards its user's quota while it exists, and while its declaration holds this.
pub(crate) struct CountedQueue {
    pub(crate) user: String,
    pub(crate) host: String,
    pub(crate) name: String,
}

pub(crate) fn new_name(is_exclusive: bool) -> String {
    let prefix = if is_exclusive { EXCLUSIVE_PREFIX } else { "amq.gen-" };
    format!("{prefix}{}", uuid::Uuid::new_v4().simple())
}

impl QueuesWithoutRule {
    /// Counts and bounds a new queue that no rule allows.
    pub(crate) fn admit(
        &self,
        broker: &TrustedBroker,
        queue: CountedQueue,
        declare: &mut Declare,
    ) -> Result<Arc<CountedQueue>, Refusal> {
        bound_length(declare)?;
        let mut queues = self.0.lock();
        queues.retain(|it| {
            // The image is read second: a declaration lets go only when the image has its queue.
            Arc::strong_count(it) > 1 || broker.image().topology.queue(&it.host, &it.name).is_some()
        });
        if queues.iter().filter(|it| it.user == queue.user).count() >= QUEUES_PER_USER_MAX_COUNT {
            return Err(over_quota(format_args!("{QUEUES_PER_USER_MAX_COUNT} such queues on a broker")));
        }
        let counted = Arc::new(queue);
        queues.push(Arc::clone(&counted));
        Ok(counted)
    }
}

/// A full queue refuses messages, unless its client has set a length and thereby chosen what happens.
fn bound_length(declare: &mut Declare) -> Result<(), Refusal> {
    let configs = &mut declare.configs;
    if LENGTHS_MAX.iter().all(|(key, ..)| !configs.contains_key(*key)) {
        configs.insert("overflow".to_owned(), "refuse".to_owned());
    }
    for (key, argument, max) in LENGTHS_MAX {
        let value = configs.entry(key.to_owned()).or_insert_with(|| max.to_string());
        if !value.parse().is_ok_and(|value: u64| value <= max) {
            return Err(over_quota(format_args!("an {argument} of {max}")));
        }
    }
    Ok(())
}

fn over_quota(limit: std::fmt::Arguments<'_>) -> Refusal {
    PRECONDITION_FAILED.because(format_args!(
        "without a rule that allows to create server-named exclusive queues, a user may have at most {limit}"
    ))
}
