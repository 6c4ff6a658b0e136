//! The same scenarios for every port that reads a log. A reader gets each record once and in order, or is told why not.
//!
//! All ports read one partition through broker 1, with authorization enforced. Every value has non-ASCII text.

#[path = "../../../crates/mq-rocketmq/tests/port/classic/client.rs"]
#[allow(dead_code, reason = "the tests of mq-rocketmq use all of it")]
pub(crate) mod classic_client;
mod grpc;
mod reader;
mod resume_tokens;
mod scene;
mod sockets;

use mq_tests::secured::{mqctl, stdout};
use mq_wait::{require, within};
use reader::{Api, End};
use resume_tokens::FirstPage;
use scene::{Scene, TOPIC, values};

/// More than the broker and a socket buffer for a client that does not receive.
fn backlog() -> Vec<String> {
    values(&"x".repeat(250_000), 32)
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_readers_hold_up_no_others_and_miss_nothing() {
    let mut scene = Scene::start(1).await;
    let mut readers = scene.readers().await;
    scene.deliver(&mut readers, &backlog()).await;
    scene.deliver(&mut readers, &values("after", 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_is_reported_unless_the_protocol_resumes_at_the_log_start() {
    let mut scene = Scene::start(1).await;
    let readers = scene.readers().await;
    let trimmed = backlog();
    let kept = values("kept", 2);
    scene.produce(&trimmed);
    scene.produce(&kept);
    scene.run(&format!("topic trim {TOPIC} --to -2 --yes"));

    let mut skips_count = 0;
    for mut reader in readers {
        let mut missing = trimmed.iter().peekable();
        let mut next = reader.next().await;
        while missing.next_if(|value| next.as_ref() == Ok(*value)).is_some() {
            next = reader.next().await;
        }
        let resumes = matches!(reader.api, Api::Amqp | Api::ZeroMq) || missing.peek().is_none();
        let expected = if resumes { Ok(kept[0].clone()) } else { Err(End::OutOfRange) };
        assert_eq!(next, expected, "{:?}", reader.api);
        skips_count += usize::from(resumes && missing.peek().is_some());
    }
    scene.cluster.wait_for(|cluster| {
        let logged_count = cluster.log(0).matches("has missed offsets").count();
        require(logged_count == skips_count, format!("{logged_count} of {skips_count} skips are logged"))
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn no_reader_sees_a_record_that_is_carried_forward_for_a_queue() {
    let mut scene = Scene::start(1).await;
    let mut readers = scene.readers().await;
    scene.run(&format!("topic alter {TOPIC} --set segment.bytes=65536"));
    for _ in 0..6 {
        scene.deliver(&mut readers, &values(&"x".repeat(70_000), 1)).await;
    }

    // Only the record at offset 0 stays unsettled.
    let settled = String::from_iter((1..8).map(|offset| format!(" --offset {offset}")));
    scene.run(&format!("queue cancel {TOPIC} amqp{settled}"));
    scene.run(&format!("topic alter {TOPIC} --set cleanup.policy=acked --yes"));
    let peek = format!("{} queue peek {TOPIC} amqp -o json", scene.cluster.local_option(0));
    scene.cluster.wait_for(|_| require(stdout(&mqctl(&peek)).contains("mq-copy-of"), "there is no copy"));

    scene.deliver(&mut readers, &values("after", 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_permission_ends_every_reader_before_the_next_record() {
    let mut scene = Scene::start(1).await;
    let readers = scene.readers().await;
    scene.run(&format!("acl deny ada read topic:{TOPIC}"));
    scene.produce(&values("secret", 1));

    for mut reader in readers {
        let expected = if matches!(reader.api, Api::Amqp | Api::ZeroMq) { End::Closed } else { End::Denied };
        assert_eq!(reader.next().await, Err(expected), "{:?}", reader.api);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_does_not_carry_over_to_a_new_topic_of_the_same_name() {
    let mut scene = Scene::start(1).await;
    let readers = scene.readers().await;
    scene.run(&format!("topic delete {TOPIC} --purge --yes"));
    scene.run(&format!("topic create {TOPIC} --partitions 1"));
    // The new log grows past the readers' positions.
    let new = values("new", 5);
    scene.produce(&new);

    for mut reader in readers {
        let expected = match reader.api {
            Api::Consume => Ok(new[0].clone()),
            Api::Amqp | Api::ZeroMq => Err(End::Closed),
            // The protocol identifies a topic only by its name.
            Api::RocketMq => Err(End::OutOfRange),
            _ => Err(End::Gone),
        };
        assert_eq!(reader.next().await, expected, "{:?}", reader.api);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_changes_neither_skip_nor_repeat_records() {
    let mut scene = Scene::start(3).await;
    scene.run_until_done(&format!("partition move {TOPIC}/0 --to 1,2,3 --yes"));
    let mut readers = scene.readers().await;
    for leader in [2, 3, 1] {
        scene.run_until_done(&format!("partition transfer {TOPIC}/0 --to {leader}"));
        scene.deliver(&mut readers, &values(&format!("led by {leader}"), 2)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncation_rewinds_a_reader_or_is_reported() {
    let mut scene = Scene::start(3).await;
    scene.run_until_done(&format!("partition move {TOPIC}/0 --to 2 --yes"));
    scene.target.resumes_by_offset = false;
    let readers = scene.readers().await;
    let stale = within(FirstPage::read(scene.target)).await;
    scene.cluster.kill(1);
    scene.run_until_done(&format!("partition recover {TOPIC}/0 --give-up --yes"));
    // The log grows past the readers' positions, which are in range again.
    let new = values("new", 5);
    scene.produce(&new);

    for mut reader in readers {
        let allowed = match reader.api {
            Api::Amqp | Api::ZeroMq | Api::HttpPages => vec![Ok(new[0].clone())],
            // A stream also ends if the recovery takes more than a few seconds.
            Api::Read => vec![Err(End::OutOfRange), Err(End::Unavailable)],
            Api::HttpEvents => vec![Err(End::OutOfRange), Ok(new[0].clone())],
            Api::Consume => vec![Err(End::Closed), Ok(new[0].clone())],
            _ => vec![Err(End::OutOfRange)],
        };
        let next = reader.next().await;
        assert!(allowed.contains(&next), "{:?}: {next:?}", reader.api);
    }

    // Both pages end at the same offset, so only their tokens tell them apart.
    let fresh = within(FirstPage::read(scene.target)).await;
    assert_eq!(within(stale.resume()).await, [Err(End::OutOfRange), Err(End::OutOfRange)]);
    assert_eq!(within(fresh.resume()).await, [Ok(()), Ok(())]);
}
