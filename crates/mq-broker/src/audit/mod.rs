//! What the audit log says of each change: the object, by the name that people know, and the arguments.
//!
//! The matches here name every kind of request, so a new kind does not compile before it has its words. Call them before
//! the change is made: afterwards the image may have lost the object's name.

mod arguments;
mod connections;
mod groups;
mod metadata;
mod partitions;
mod queues;

pub use arguments::amqp_arguments;
pub(crate) use connections::close_connections;
pub(crate) use groups::group_change;
pub(crate) use partitions::{abort, abort_transaction, leader_transfer, trim};
pub(crate) use queues::records_change;

use crate::api::Error;
use metadata::metadata_change;
use mq_auth::{AuditedChange, Session};
use mq_model::access::Mode;
use mq_model::controller::Request;
use mq_model::image::Image;
use mq_node::Node;

/// Begins the audit line of a change. An open cluster writes none, and neither does an action that is `None`.
pub(crate) fn begin_audit(
    node: &Node,
    session: &Session,
    action: impl FnOnce(&Image) -> Option<String>,
) -> AuditedChange {
    if node.security.authority.mode() == Mode::Open {
        return AuditedChange::NONE;
    }
    action(&node.images.current())
        .map_or(AuditedChange::NONE, |action| AuditedChange::begin(session, &action))
}

/// Begins the audit line of a request to the controller. A change of access gets one in an open cluster too.
pub(crate) fn audit_metadata_change(node: &Node, session: &Session, request: &Request) -> AuditedChange {
    match request {
        _ if request.is_validate_only() => AuditedChange::NONE,
        Request::ChangeAccess { change, .. } => AuditedChange::begin(session, change),
        _ => begin_audit(node, session, |image| Some(metadata_change(image, request))),
    }
}

/// Makes a change, and writes its line.
pub(crate) async fn audited<T>(
    audit: AuditedChange,
    change: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = change.await;
    audit.end(&result);
    result
}

#[cfg(test)]
mod tests;
