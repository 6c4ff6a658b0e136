//! Positions in logs that were trimmed, truncated or recreated.

use super::Both;
use super::client::{Client, field, with};
use mq_broker::image::Cut;
use mq_broker::{OffsetSpec, ResolvedPartition, controller};
use mq_types::Offset;

fn partition(both: &Both) -> ResolvedPartition {
    ResolvedPartition::of(&both.server.local().topic("t").expect("it exists"), 0).expect("it has a partition")
}

/// The records stay, as if the log had grown back.
async fn cut(both: &Both, offset: u64) {
    let cuts = vec![Cut::new(partition(both).quorum, Offset(offset))];
    both.server.local().change_metadata(controller::Request::RecordCuts(cuts)).await.expect("it is recorded");
}

/// The new topic has three records.
async fn recreate(both: &Both) {
    let operator = both.server.local();
    let delete = controller::Request::DeleteTopic {
        name: "t".to_owned(),
        topic_id: None,
        purge: true,
        validate_only: false,
    };
    operator.change_metadata(delete).await.expect("it is deleted");
    operator.publishing().open_topic("t", Some(1), Default::default()).await.expect("it is created");
    for body in ["0", "1", "2"] {
        both.append("t", Some(body.into()), &[]).await;
    }
}

async fn reader_of_four_records(both: &Both) -> Client {
    let mut client = both.connect("a").await;
    for body in ["0", "1", "2", "3"] {
        client.ok(client.send(body, "")).await;
    }
    assert_eq!(client.bodies_from(0).await.len(), 4);
    client
}

#[tokio::test]
async fn a_reader_is_sent_to_the_log_start_after_a_trim_and_back_after_a_cut() {
    let both = Both::start().await;
    let operator = both.server.local();
    let mut client = both.connect("a").await;
    for body in ["0", "1", "2", "3", "4"] {
        client.ok(client.send(body, "")).await;
    }
    operator.delete_records(&partition(&both), OffsetSpec::Offset(1), false).await.unwrap();
    assert_eq!(client.call(client.about_queue(14)).await.code, 22);
    let moved = client.call(client.pull(0)).await;
    assert_eq!((moved.code, field(&moved, "nextBeginOffset")), (21, "1"));

    client.ok(client.commit(4)).await;
    cut(&both, 2).await;
    assert!(client.call(client.commit(4)).await.remark.contains("truncated"));
    let moved = client.call(client.pull(4)).await;
    assert_eq!((moved.code, field(&moved, "nextBeginOffset")), (21, "2"));
    assert_eq!(client.bodies_from(2).await, ["2", "3", "4"]);
    client.ok(client.commit(5)).await;
}

#[tokio::test]
async fn a_position_in_a_deleted_topic_is_neither_pulled_nor_committed_in_its_successor() {
    let both = Both::start().await;
    let mut first = both.connect("a").await;
    let mut second = both.connect("b").await;
    for body in ["old 0", "old 1"] {
        first.ok(first.send(body, "")).await;
    }
    for client in [&mut first, &mut second] {
        assert_eq!(client.bodies_from(0).await, ["old 0", "old 1"]);
    }

    recreate(&both).await;

    // The second client resumes where the first has committed.
    for (client, resumed) in [(&mut first, "0"), (&mut second, "1")] {
        // A client that has missed the first response is redirected again.
        for _ in 0..2 {
            assert!(client.call(client.commit(2)).await.remark.contains("recreated"));
            let moved = client.call(client.pull(2)).await;
            assert_eq!((moved.code, field(&moved, "nextBeginOffset")), (21, resumed));
        }
        assert_eq!(client.bodies_from(resumed.parse().unwrap()).await[0], resumed);
        client.ok(client.commit(1)).await;
        assert_eq!(client.bodies_from(2).await, ["2"]);
    }
}

#[tokio::test]
async fn an_offset_that_came_with_a_pull_before_a_cut_is_not_committed_beyond_it() {
    let both = Both::start().await;
    let mut client = reader_of_four_records(&both).await;
    client.ok(with(client.pull(3), &[("sysFlag", &7), ("commitOffset", &3)])).await;
    cut(&both, 1).await;

    let moved = client.call(client.pull(3)).await;
    assert_eq!((moved.code, field(&moved, "nextBeginOffset")), (21, "1"));
    let mut successor = both.connect("b").await;
    assert_eq!(field(&successor.ok(successor.about_queue(14)).await, "offset"), "1");
}

#[tokio::test]
async fn a_committed_offset_beyond_a_recent_cut_is_not_trusted() {
    let both = Both::start().await;
    let mut client = reader_of_four_records(&both).await;
    cut(&both, 1).await;
    // This looks the same as a coordinator that has not rewound the group yet.
    let mut other = both.connect("b").await;
    other.bodies_from(1).await;
    other.ok(other.commit(3)).await;

    let moved = client.call(client.pull(3)).await;
    assert_eq!((moved.code, field(&moved, "nextBeginOffset")), (21, "1"));
    assert_eq!(field(&client.ok(client.about_queue(14)).await, "offset"), "1");
}

#[tokio::test]
async fn a_redirected_client_can_commit_its_new_position_before_it_pulls() {
    let both = Both::start().await;
    let mut client = reader_of_four_records(&both).await;
    recreate(&both).await;
    both.server.local().delete_records(&partition(&both), OffsetSpec::Offset(1), false).await.unwrap();

    let moved = client.call(client.pull(4)).await;
    assert_eq!((moved.code, field(&moved, "nextBeginOffset")), (21, "1"));
    client.ok(client.commit(1)).await;
    assert!(client.call(client.commit(2)).await.remark.contains("recreated"));
    assert_eq!(field(&client.ok(client.about_queue(14)).await, "offset"), "1");
}

#[tokio::test]
async fn a_pull_succeeds_without_memory_to_remember_its_log() {
    // The connection's share, less a group and a subscription. Each byte of a filter counts 32 times.
    const FILTER_BYTES_MAX: usize = ((32 << 20) - (9 << 10)) / 32;
    let both = Both::start().await;
    both.append("t", Some("0".into()), &[]).await;
    let mut client = both.connect("a").await;
    let refused = client.call(client.heartbeat(&"x".repeat(FILTER_BYTES_MAX + 1), 1)).await;
    assert!(refused.remark.contains("of a connection may have"), "{}", refused.remark);
    client.ok(client.heartbeat(&"x".repeat(FILTER_BYTES_MAX), 1)).await;

    assert_eq!(client.bodies_from(0).await, ["0"]);
    client.ok(client.commit(1)).await;
}
