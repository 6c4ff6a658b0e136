//! A new cluster from the brokers that are left.

use crate::cluster::{new_cluster, start_three};
use crate::groups::commit;
use crate::peers::{append, values, with_a_record};
use crate::running::{client, wait_for_some};
use mq_broker::SurvivingBroker;
use mq_broker::groups::{FetchOffsets, Reply, Request};
use mq_log::quarantine::kept_replicas;
use mq_log::{OsDisk, repair};
use mq_types::persist::{LostReason, ReplicaHealth, ReplicaWrite};
use mq_types::{BrokerId, Offset, QuorumId};
use std::fs;

fn losses(survivor: &SurvivingBroker) -> Vec<(String, Option<Offset>)> {
    let losses = survivor.plan().expect("there is a plan").losses.into_iter();
    let mut losses = Vec::from_iter(losses.map(|loss| (loss.partition, loss.next_offset)));
    losses.sort();
    losses
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_of_three_goes_on_and_the_others_are_refused_until_they_are_wiped() {
    let (mut cluster, quorum) = with_a_record().await;
    let single = cluster.create("single", Some(1)).await.partitions[0].clone();
    let gone = single.assignment.brokers()[0].0;
    let (kept, other) = (gone % 3 + 1, (gone + 1) % 3 + 1);
    for id in [gone, other, kept] {
        cluster.kill(id).await;
    }
    let open = || SurvivingBroker::open(&cluster.files(kept), &[]).expect("it is stopped");
    assert_eq!(losses(&open()), [("orders/0".to_owned(), Some(Offset(1))), ("single/0".to_owned(), None)]);

    // The first attempt fails when the logs are changed already.
    let obstacle = cluster.files(kept).join("broker.meta.new");
    fs::create_dir(&obstacle).expect("it is writable");
    open().recover().expect_err("broker.meta cannot be written");
    assert!(cluster.refusal(cluster.options(kept)).await.contains("`mqd recover` was interrupted"));
    fs::remove_dir(&obstacle).expect("it is writable");
    open().recover().expect("the second attempt completes it");

    cluster.start(&[kept]).await;
    append(&cluster, quorum, "b").await;
    assert_eq!(cluster.leader(single.quorum).await, kept);
    for id in [gone, other] {
        assert!(
            cluster.refusal(cluster.options(id)).await.contains("belongs to a cluster that was given up")
        );
        fs::remove_dir_all(cluster.files(id)).expect("it is writable");
    }
    cluster.start(&[gone, other]).await;
    cluster.wait_for_voters(quorum, 3).await;
    cluster.stop(kept).await;
    assert_eq!(values(&cluster, quorum).await, "ab");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_survivors_of_five_keep_the_longer_log_and_the_newer_metadata() {
    let mut cluster = new_cluster();
    cluster.start(&[1, 2, 3, 4, 5]).await;
    cluster.wait_for_voters(QuorumId::CONTROLLER, 5).await;
    let quorum = cluster.create("orders", Some(5)).await.partitions[0].quorum;
    cluster.wait_for_voters(quorum, 5).await;
    append(&cluster, quorum, "a").await;
    cluster.stop(2).await;
    append(&cluster, quorum, "b").await;
    cluster.create("later", Some(1)).await;
    for id in [3, 4, 5, 1] {
        cluster.kill(id).await;
    }
    let open = |id, files| SurvivingBroker::open(&cluster.files(id), files);
    let files = [1, 2].map(|id| cluster.files(id).with_extension("survivor"));
    for (id, file) in (1..).zip(&files) {
        fs::write(file, open(id, &[]).expect("it is stopped").describe()).expect("it is writable");
    }
    let refused = open(3, &files).err().expect("it is not described").to_string();
    assert!(refused.starts_with("none of the descriptions is that of broker 3"), "{refused}");
    for id in [1, 2] {
        let survivor = open(id, &files).expect("it is described");
        assert_eq!(losses(&survivor).pop(), Some(("orders/0".to_owned(), Some(Offset(2)))));
        survivor.recover().expect("the disk works");
    }
    cluster.start(&[1, 2]).await;
    cluster.wait_for_voters(quorum, 2).await;
    append(&cluster, quorum, "c").await;
    assert_eq!(values(&cluster, quorum).await, "abc");
    assert!(client(&cluster[2]).image().topic("later").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_moves_groups_back_to_its_end_and_begins_a_coordinator_without_a_snapshot_again() {
    let mut cluster = start_three().await;
    let quorum = cluster.create("orders", None).await.partitions[0].quorum;
    cluster.wait_for_voters(quorum, 3).await;
    append(&cluster, quorum, "a").await;
    // These groups belong to the quorums 4 and 7.
    let groups = ["abc", "foobar"].map(str::to_owned);
    for group in &groups {
        commit(&cluster[1], group, "orders", 7).await;
    }
    for coordinator in 1..=8 {
        cluster.wait_for_voters(QuorumId(coordinator), 3).await;
    }
    let kept = cluster.leader(QuorumId(4)).await;
    cluster.kill(kept % 3 + 1).await;
    cluster.kill((kept + 1) % 3 + 1).await;
    let session = client(&cluster[kept]);
    let view = wait_for_some("the coordinator has no leader", || {
        session.view(QuorumId(7)).filter(|view| view.leader.is_none())
    })
    .await;
    let findings = session.diagnosis().cluster_health().await.expect("it is open");
    assert!(
        findings.iter().any(|found| found.message.contains("cannot be joined, and cannot commit")),
        "{findings:?}"
    );
    drop(session);
    cluster.kill(kept).await;
    let snapshot = format!("quorums/7-{}/00000000000000000001.snap", view.replica);
    fs::remove_file(cluster.files(kept).join(snapshot)).expect("it exists");

    let survivor = SurvivingBroker::open(&cluster.files(kept), &[]).expect("it is stopped");
    assert_eq!(losses(&survivor)[6], ("@groups/6".to_owned(), None));
    survivor.recover().expect("the disk works");
    cluster.start(&[kept]).await;
    for (group, expected) in groups.into_iter().zip([Some(1), None]) {
        let fetch = Request::FetchOffsets(FetchOffsets { group, ..FetchOffsets::default() });
        let fetched = client(&cluster[kept]).groups().call(fetch).await;
        let Ok(Reply::Offsets(found)) = fetched else { panic!("{fetched:?}") };
        assert_eq!(found.offsets.first().map(|found| found.position.offset), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_copy_with_more_records_is_repaired_and_the_sound_one_is_kept_in_the_quarantine() {
    let (mut cluster, quorum) = with_a_record().await;
    cluster.stop(2).await;
    append(&cluster, quorum, "b").await;
    cluster.kill(3).await;
    cluster.kill(1).await;

    let disk = OsDisk::new(cluster.files(1));
    let mut shard = mq_log::open(disk.clone(), mq_log::Options::new(1, [1; 32])).expect("it opens").remove(0);
    let replica = shard.store.reader(quorum).expect("it is here").replica();
    let health = Some(ReplicaHealth::Lost(LostReason::UnknownState));
    shard
        .store
        .persist_round(vec![ReplicaWrite { health, ..ReplicaWrite::new(quorum, replica) }])
        .expect("it works");
    shard.store.close().expect("it works");

    let open = |id, files| SurvivingBroker::open(&cluster.files(id), files).expect("it is stopped");
    let files = [1, 2].map(|id| cluster.files(id).with_extension("survivor"));
    for (id, file) in (1..).zip(&files) {
        fs::write(file, open(id, &[]).describe()).expect("it is writable");
    }
    for id in [1, 2] {
        let survivor = open(id, &files);
        assert_eq!(survivor.plan().expect("there is one").to_repair, [("orders/0".to_owned(), BrokerId(1))]);
        survivor.recover().expect("the disk works");
    }
    assert_eq!(kept_replicas(&OsDisk::new(cluster.files(2))).expect("it can be listed").len(), 1);
    let plan = repair::plan(&disk).expect("it can be read");
    repair::apply(disk, mq_log::Options::new(1, [2; 32]), &plan).expect("the disk works");

    cluster.start(&[1, 2]).await;
    cluster.wait_for_voters(quorum, 2).await;
    append(&cluster, quorum, "c").await;
    assert_eq!(values(&cluster, quorum).await, "abc");
}
