//! A read that has fallen behind. Without a connection and its buffers, a few records are enough for that.

use super::read;
use crate::tests::{LONG, Local, orders, with_value};
use futures::TryStreamExt;
use mq_broker::OffsetSpec;
use mq_port::Limits;
use mq_proto::v1;
use mq_types::Compression;

#[tokio::test]
async fn a_read_that_a_trim_overtakes_fails_and_does_not_skip_records() {
    let local = Local::start().await;
    local.append(&with_value(b"a"), 10, Compression::None).await;
    let call = local.call_with(Limits { response_bytes_max: 1, ..Limits::default() });
    let request = v1::ReadRequest { topic: orders().topic, ..Default::default() };
    let responses = read(&call, request).await.expect("the read begins");
    let partition = local.session.resolve(&orders()).expect("it exists");
    local.session.delete_records(&partition, OffsetSpec::Offset(9), false).await.expect("they are deleted");
    let ended = tokio::time::timeout(LONG, responses.try_collect::<Vec<_>>()).await.expect("it ends");
    assert_eq!(ended.expect_err("records are missing").code(), tonic::Code::OutOfRange);
    local.stop().await;
}
