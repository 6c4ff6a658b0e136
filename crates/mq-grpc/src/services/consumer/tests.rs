//! The memory that a long poll takes.

use super::Consumer;
use crate::tests::{Local, from, with_value};
use mq_proto::v1;
use mq_types::Compression;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

#[tokio::test]
async fn a_fetch_takes_memory_for_its_largest_possible_response_only_if_there_are_records() {
    let local = Local::start().await;
    local.append(&with_value(b"a"), 1, Compression::None).await;
    let consumer = Consumer { options: Arc::default(), stopping: CancellationToken::new() };
    let (call, connection) = local.call();
    // Three times the larger of the response and the topic's largest batch, and 256 bytes for each partition.
    for (offsets, max_bytes, expected) in
        [([1, 1], 20_000, 512), ([1, 0], 20_000, 60_512), ([0, 0], 1, 30_512)]
    {
        let partitions = offsets.map(from).into();
        let request = v1::FetchRequest { partitions, max_bytes, max_wait_ms: Some(0), ..Default::default() };
        let _response = consumer.long_poll(request, None, &call).await.expect("the call is good");
        assert_eq!(1_000_000 - connection.response_share.available_permits(), expected, "{offsets:?}");
    }
    local.stop().await;
}
