//! The texts that RocketMQ's clients hand in: receipt handles, recall handles, transaction ids, and signatures with
//! their date on a second line.
//!
//! Reading them must not panic, and a handle that was read is written and read again without a change.

use mq_broker::HalfHandle;
use mq_broker::auth::Signature;
use mq_rocketmq::{RecallHandle, ReceiptHandle, ScheduledHandle};
use std::fmt::{Debug, Display};

fn check_handle<T: Debug + Display + PartialEq>(text: &str, parse: fn(&str) -> Option<T>) {
    if let Some(handle) = parse(text) {
        assert_eq!(parse(&handle.to_string()), Some(handle));
    }
}

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    check_handle(&text, ReceiptHandle::parse);
    check_handle(&text, RecallHandle::parse);
    check_handle(&text, ScheduledHandle::parse);
    check_handle(&text, |text| text.parse::<HalfHandle>().ok());
    let mut lines = data.splitn(2, |byte| *byte == b'\n');
    let (authorization, date) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    if Signature::parse(authorization, date).is_some() || Signature::is_anonymous(authorization) {
        assert!(authorization.starts_with(b"MQv2-HMAC-SHA1 "));
    }
}

/// The first inputs: one of each kind, and a receipt handle for each form of a lock token.
pub fn seeds() -> Vec<Vec<u8>> {
    let tokens = (1..4).flat_map(|version| {
        (40..80).map(move |size_bytes| format!("{version:02}{}-7", "01".repeat(size_bytes)))
    });
    let id = "ab".repeat(16);
    let others = [
        format!("{id}-0-7-ID"),
        format!("{id}-12-7"),
        format!(
            "MQv2-HMAC-SHA1 Credential=key//Rocketmq, SignedHeaders=x-mq-date-time, Signature={id}01234567\n20260101T000000Z"
        ),
    ];
    tokens.filter(|text| ReceiptHandle::parse(text).is_some()).chain(others).map(Vec::from).collect()
}
