//! Badly behaved clients of the RocketMQ port.

use super::REQUEST_BYTES_MAX;
use super::all_ports::{Load, Target};
use super::attacker::{Attacker, DATA, frame, message_prefix};
use super::broker::{LOG_RECORDS, MIB};
use mq_rocketmq::wire::{MessageQueue, ReceiveMessageRequest, Resource};

const CALLS: u64 = 8;

/// Simple and push consumers, each with a group of its own.
pub(crate) async fn unread_messages(target: &Target<'_>) -> Load {
    let named = |name| Some(Resource { name, ..Default::default() });
    let mut client = Attacker::connect_http2(target.rocketmq, 0).await;
    for number in 0..CALLS {
        let poll = ReceiveMessageRequest {
            group: named(format!("unread-{number}")),
            message_queue: Some(MessageQueue { topic: named("t".to_owned()), ..Default::default() }),
            batch_size: i32::MAX,
            invisible_duration: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
            auto_renew: number % 2 == 0,
            ..Default::default()
        };
        client.send_request("/apache.rocketmq.v2.MessagingService/ReceiveMessage", &poll).await;
    }
    Load::new("RocketMQ: messages that are never read", CALLS * u64::from(LOG_RECORDS) * MIB / 2, client)
}

pub(crate) async fn unfinished_requests(target: &Target<'_>) -> Load {
    let mut client = Attacker::connect_http2(target.rocketmq, 0).await;
    for name in ["SendMessage", "Telemetry"].into_iter().cycle().take(CALLS as usize) {
        let (id, mut frames) = client.call(&format!("/apache.rocketmq.v2.MessagingService/{name}"));
        frames.extend(frame(
            DATA,
            0,
            id,
            &[message_prefix(REQUEST_BYTES_MAX as usize), vec![0; 16_000]].concat(),
        ));
        client.send(&frames).await;
    }
    Load::new("RocketMQ: requests that never end", CALLS * REQUEST_BYTES_MAX, client)
}
