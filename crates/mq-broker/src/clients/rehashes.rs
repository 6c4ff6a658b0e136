//! Stores SCRAM keys for the imported users who have logged in.

use crate::audit::{audit_metadata_change, audited};
use crate::metadata::change_metadata;
use mq_auth::Session;
use mq_model::access::Change;
use mq_model::controller::Request;
use mq_node::Node;
use mq_node::forward::Caller;
use std::sync::Arc;

/// Never returns. If a change fails, the imported hash still serves, and the user's next login tries again.
pub(crate) async fn store_rehashed_passwords(node: Arc<Node>) {
    let caller = Caller::new(Session::local("logins"));
    loop {
        let change = Change::RehashPassword(Box::new(node.security.authority.next_rehash().await));
        let request = Request::ChangeAccess { change, validate_only: false };
        let audit = audit_metadata_change(&node, &caller.session, &request);
        let _ = audited(audit, change_metadata(&node, &caller, request)).await;
    }
}
