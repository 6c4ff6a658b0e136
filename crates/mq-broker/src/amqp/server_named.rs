//! Queues that the broker names. One that is also exclusive needs no rule: it belongs to its connection, and others can
//! only publish to it, if they were told its name. Since every user can declare such queues, they have a quota.

use super::{Refusal, VirtualHost};
use crate::queueing::lock;
use mq_auth::{AmqpName, Need, Permission};
use mq_engine::access::Operation::{self, Create};
use mq_engine::controller::Declare;
use std::sync::{Arc, Mutex};

/// What the name of an exclusive one begins with. No client can choose such a name, so the name alone says that no rule
/// is needed, also on a broker that has not heard of the queue yet, and after the queue has ended.
const EXCLUSIVE_PREFIX: &str = "amq.gen-x";
/// How many queues one user may have on one broker without a rule.
const QUEUES_PER_USER_MAX_COUNT: usize = 100;
/// The configs that bound each of those queues, the arguments that set them, and their highest values.
const LENGTHS_MAX: [(&str, &str, u64); 2] =
    [("length.max", "x-max-length", 10_000), ("length.max.bytes", "x-max-length-bytes", 16 << 20)];

/// The queues that clients of this broker have declared without a rule. They end with the broker, so nothing is stored.
#[derive(Default)]
pub(crate) struct QueuesWithoutRule(Mutex<Vec<Arc<CountedQueue>>>);

/// A queue that counts towards its user's quota while it exists, and while its declaration holds this.
pub(super) struct CountedQueue {
    user: String,
    host: String,
    name: String,
}

pub(super) fn new_name(is_exclusive: bool) -> String {
    let prefix = if is_exclusive { EXCLUSIVE_PREFIX } else { "amq.gen-" };
    format!("{prefix}{}", uuid::Uuid::new_v4().simple())
}

/// Whether this is the name of a queue that is server-named and exclusive.
pub(crate) fn needs_no_rule(name: &str) -> bool {
    name.starts_with(EXCLUSIVE_PREFIX)
}

/// The permission for a queue by its AMQP name. Whether the caller owns the queue is checked when it is looked up.
pub(crate) fn queue_permission<'a>(right: Operation, queue: &'a AmqpName<'a>) -> Permission<'a> {
    let need = if needs_no_rule(queue.name()) { Need::NoDenial } else { Need::Rule };
    Permission::amqp(right, queue).needing(need)
}

impl VirtualHost {
    /// Counts and bounds a new queue, unless a rule allows it.
    pub(super) fn apply_quota(
        &self,
        name: &str,
        declare: &mut Declare,
    ) -> Result<Option<Arc<CountedQueue>>, Refusal> {
        let (inner, image) = (self.session.inner(), self.image());
        if !needs_no_rule(name)
            || self
                .session
                .permissions()
                .allows(Permission::amqp(Create, &inner.amqp_name(&image, &self.name, name)))
        {
            return Ok(None);
        }
        bound_length(declare)?;
        let user = self.session.session().user();
        let mut queues = lock(&inner.owners.without_rule.0);
        queues.retain(|it| {
            // The image is read second: a declaration lets go only when the image has its queue.
            Arc::strong_count(it) > 1 || self.image().topology.queue(&it.host, &it.name).is_some()
        });
        if queues.iter().filter(|queue| queue.user == user).count() >= QUEUES_PER_USER_MAX_COUNT {
            return Err(over_quota(format_args!("{QUEUES_PER_USER_MAX_COUNT} such queues on a broker")));
        }
        let counted = CountedQueue { user: user.to_owned(), host: self.name.clone(), name: name.to_owned() };
        let counted = Arc::new(counted);
        queues.push(Arc::clone(&counted));
        Ok(Some(counted))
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
    Refusal::precondition_failed(format_args!(
        "without a rule that allows to create server-named exclusive queues, a user may have at most {limit}"
    ))
}
