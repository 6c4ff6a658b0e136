//! A client that commits and releases itself, and is told of its partitions.

use super::{Action, Member, describe, join, join_with, wait_for_group, with_records};
use crate::keyed::atomic;
use crate::running::{Connected, assert_refused, within};
use mq_proto::v1;
use mq_proto::v1::group_service_client::GroupServiceClient;
use tonic::Code;

/// Opens a stream of the member "m". Returns how many partitions it has kept.
async fn join_manual(running: &Connected, rebalance_timeout_ms: i32) -> (Member, usize) {
    let mut member = join_with(running, &|start| {
        start.manual = true;
        start.member_id = "m".into();
        start.max_records = 9;
        start.rebalance_timeout_ms = rebalance_timeout_ms;
    })
    .await;
    let kept = member.response().await.assigned.expect("the first response is a notice").added;
    (member, kept.len())
}

impl Member {
    /// Skips the responses in which `find` finds nothing.
    async fn next<T>(&mut self, find: fn(v1::ReceiveResponse) -> Option<T>) -> T {
        loop {
            if let Some(found) = find(self.response().await) {
                return found;
            }
        }
    }

    async fn revoked(&mut self) -> v1::TopicPartition {
        self.next(|response| response.revoked).await.partitions.remove(0)
    }

    async fn commit_durably(&mut self, partition: &v1::TopicPartition, next_offset: i64) {
        self.commit(Some(partition), next_offset).await;
        let result = self.next(|response| response.committed).await;
        assert_eq!(result, v1::CommitResult { correlation_id: next_offset, error: None });
    }
}

#[tokio::test]
async fn only_commits_count_and_they_pass_over_transaction_markers() {
    let running = with_records(1, &["a"]).await;
    running.atomic(&atomic("k", &[("t", "b")])).await.unwrap();
    let (mut member, _) = join_manual(&running, 0).await;
    let partition = member.next(|response| response.topic_partition).await;
    member.processed().await;
    member.commit_durably(&partition, 0).await;
    assert_eq!(running.committed().await, [0]);

    member.commit_durably(&partition, 2).await;
    wait_for_group(&running, |group| group.partitions[0].committed_offset == 3).await;
}

#[tokio::test]
async fn a_revoked_partition_moves_only_when_it_is_released_even_across_streams() {
    let running = with_records(2, &["a", "b", "c"]).await;
    let (mut broken, _) = join_manual(&running, 0).await;
    for _ in 0..2 {
        broken.next(|response| response.topic_partition).await;
    }
    let mut other = join(&running, "t").await;
    let partition = broken.revoked().await;

    let (mut member, kept_count) = join_manual(&running, 0).await;
    assert_refused(&broken.failure().await, Code::FailedPrecondition, "FENCED_EPOCH");
    assert_eq!((kept_count, &member.revoked().await), (2, &partition));
    member.commit_durably(&partition, 2).await;
    member.send(Action::Release(v1::Release { partitions: vec![partition] })).await;
    assert_eq!(other.values().await, ["c"]);

    member.leave().await;
    assert_eq!(describe(&running).await.members.len(), 1);
}

#[tokio::test]
async fn a_removed_member_keeps_nothing_and_cannot_commit_beyond_what_it_is_sent() {
    let running = with_records(1, &["a"]).await;
    let (mut removed, _) = join_manual(&running, 0).await;
    removed.next(|response| response.topic_partition).await;
    let remove = v1::RemoveMemberRequest { group: "g".into(), member_id: "m".into(), validate_only: false };
    GroupServiceClient::new(running.channel()).remove_member(remove).await.unwrap();
    assert_refused(&removed.failure().await, Code::NotFound, "UNKNOWN_MEMBER");

    let (mut member, kept_count) = join_manual(&running, 0).await;
    assert_eq!(kept_count, 0);
    let partition = member.next(|response| response.topic_partition).await;
    member.commit(Some(&partition), 2).await;
    assert_refused(&member.failure().await, Code::InvalidArgument, "INVALID_REQUEST");
}

#[tokio::test]
async fn a_release_without_a_revocation_does_not_let_commits_go_backwards() {
    let running = with_records(1, &["a", "b"]).await;
    let (mut member, _) = join_manual(&running, 0).await;
    let partition = member.next(|response| response.topic_partition).await;
    member.commit_durably(&partition, 2).await;
    member.send(Action::Release(v1::Release { partitions: vec![partition.clone()] })).await;
    member.commit_durably(&partition, 1).await;
    assert_eq!(running.committed().await, [2]);
}

#[tokio::test]
async fn a_member_that_never_releases_is_told_the_setting() {
    let running = with_records(2, &["a"]).await;
    let (mut member, _) = join_manual(&running, 1).await;
    for _ in 0..2 {
        member.next(|response| response.topic_partition).await;
    }
    let _other = join(&running, "t").await;

    let failure = loop {
        match within(member.responses.message()).await {
            Ok(response) => assert!(response.is_some_and(|response| response.revoked.is_some())),
            Err(failure) => break failure,
        }
    };
    assert_refused(&failure, Code::NotFound, "UNKNOWN_MEMBER");
    assert!(failure.message().contains("rebalance_timeout_ms"), "{failure}");
}
