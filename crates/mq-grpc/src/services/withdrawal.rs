//! Which calls a broker refuses while it sends its clients away. Those of operators go on.

use crate::call::Call;
use crate::status::rejection_status;
use mq_broker::Fault;
use mq_broker::api::Error;
use tonic::Status;

/// For clients that know no other broker, in ms.
const RETRY_AFTER_MS: u32 = 250;

/// Fails with NO_LEADER, on which clients try another broker, if a call of this service would wait here in vain.
pub(super) fn check(call: &Call, service: &str) -> Result<(), Status> {
    let Some(fault) = call.broker.diagnosis().withdrawal() else { return Ok(()) };
    let is_refused = match service {
        "ProducerService" | "GroupService" | "QueueService" | "JobService" => true,
        // The others may be down, and then this is the only place to read committed records. A reader at their end is
        // told that there is no leader; but a shard that hangs does not notice that.
        "ConsumerService" => fault == Fault::HungDisk,
        _ => false,
    };
    if is_refused {
        return Err(rejection_status(&call.broker, &Error::NoLeader { retry_after_ms: RETRY_AFTER_MS }));
    }
    Ok(())
}
