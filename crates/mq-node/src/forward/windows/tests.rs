//! The room for replies of coordinators.

use super::*;
use crate::forward::Request;
use crate::forward::calls::Group;
use mq_model::groups;
use mq_types::ErrorReason;

#[test]
fn large_replies_that_wait_keep_out_other_large_ones_but_no_small_ones() {
    let reply = |bytes| {
        let reply =
            groups::Reply::Group(groups::GroupDescription { name: "g".repeat(bytes), ..Default::default() });
        Group::reply_bytes(&reply).unwrap()
    };
    let windows = Windows::new();
    let waiting = windows.admit_reply(reply(33 << 20), true).unwrap();
    let refusal =
        |bytes, is_repeatable| Some(windows.admit_reply(reply(bytes), is_repeatable).err()?.reason());
    assert_eq!(refusal(2_000, true), Some(ErrorReason::Overloaded));
    assert_eq!(refusal(2_000, false), Some(ErrorReason::OutcomeUnknown));
    assert_eq!(refusal(1_000, true), None);
    drop(waiting);
    assert_eq!(refusal(2_000, true), None);
}
