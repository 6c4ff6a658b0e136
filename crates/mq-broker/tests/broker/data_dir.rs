//! Restarts, and data directories that are refused.

use crate::running::{LONG, client, create, directory, options, produce, read_all, start, stop};
use mq_broker::{Broker, DataDirError, Options, StartError};
use mq_types::BrokerId;
use std::fs;
use std::path::Path;

async fn refused(options: Options) -> StartError {
    Broker::start(options).await.err().expect("the broker does not start")
}

/// Sets `cluster_created` in `broker.meta` to 0, as after a crash before the cluster was created. The layout is drawn in
/// `src/data_dir.rs`.
fn unset_cluster_created(directory: &Path) {
    let file = directory.join("broker.meta");
    let mut bytes = fs::read(&file).expect("the broker wrote it");
    assert_eq!(bytes[10], 1, "the cluster was created");
    bytes[10] = 0;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..12]);
    hasher.update(&bytes[16..]);
    bytes[12..16].copy_from_slice(&hasher.finalize().to_le_bytes());
    fs::write(&file, bytes).expect("it is writable");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_everything_with_any_number_of_shards() {
    let directory = directory();
    let broker = start(directory.path()).await;
    let topic = create(&broker, "orders", 3).await;
    for number in 0..3 {
        for value in ["a", "b"] {
            produce(&broker, "orders", number, &[value]).await;
        }
    }
    let cluster_id = client(&broker).image().cluster_id.clone();
    stop(&broker).await;
    drop(broker);
    // The number of shards may change between two starts.
    for shards in [2, 1, 4] {
        let broker =
            Broker::start(Options { shards, ..options(directory.path()) }).await.expect("it starts again");
        assert_eq!(client(&broker).image().cluster_id, cluster_id);
        assert_eq!(client(&broker).image().topic("orders").map(|found| found.id), Some(topic.id));
        for number in 0..3 {
            let all = read_all(&broker, "orders", number, 0).await;
            assert_eq!(
                all,
                [(0, "a".to_owned()), (1, "b".to_owned())],
                "partition {number}, {shards} shards"
            );
        }
        stop(&broker).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_broker_loses_nothing_that_it_acknowledged() {
    let directory = directory();
    let broker = start(directory.path()).await;
    create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &["a"]).await;
    drop(broker);
    // The threads of the dropped broker hold the directory until they have ended.
    let free = async {
        loop {
            match Broker::start(options(directory.path())).await {
                Ok(broker) => return broker,
                Err(StartError::DataDir(DataDirError::Locked { .. })) => tokio::task::yield_now().await,
                Err(error) => panic!("{error}"),
            }
        }
    };
    let broker = tokio::time::timeout(LONG, free).await.expect("the threads end");
    assert_eq!(read_all(&broker, "orders", 0, 0).await, [(0, "a".to_owned())]);
    stop(&broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_broker_on_the_directory_is_refused_and_the_first_goes_on() {
    let directory = directory();
    let broker = start(directory.path()).await;
    let error = refused(options(directory.path())).await;
    assert!(matches!(error, StartError::DataDir(DataDirError::Locked { .. })), "{error}");
    create(&broker, "orders", 1).await;
    produce(&broker, "orders", 0, &["a"]).await;
    stop(&broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_broker_id_is_refused() {
    let directory = directory();
    let broker = start(directory.path()).await;
    stop(&broker).await;
    drop(broker);
    let error = refused(Options { broker_id: BrokerId(2), ..options(directory.path()) }).await;
    let recorded =
        matches!(error, StartError::DataDir(DataDirError::OtherBroker { recorded: BrokerId(1), .. }));
    assert!(recorded, "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_cluster_is_created_over_data_without_broker_meta() {
    let directory = directory();
    let broker = start(directory.path()).await;
    stop(&broker).await;
    drop(broker);
    fs::remove_file(directory.path().join("broker.meta")).expect("the broker wrote it");
    let error = refused(options(directory.path())).await;
    assert!(matches!(error, StartError::DataDir(DataDirError::MetaMissing { .. })), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_creation_of_a_cluster_is_completed_with_the_same_cluster_id() {
    let directory = directory();
    let broker = start(directory.path()).await;
    let cluster_id = client(&broker).image().cluster_id.clone();
    stop(&broker).await;
    drop(broker);
    // The state after a crash between "quorum 0 is durable" and the note of it in `broker.meta`.
    unset_cluster_created(directory.path());
    let broker = start(directory.path()).await;
    assert_eq!(client(&broker).image().cluster_id, cluster_id);
    create(&broker, "orders", 1).await;
    stop(&broker).await;
    drop(broker);
    // The state after a crash before quorum 0 was written.
    unset_cluster_created(directory.path());
    for name in ["state", "quorums"] {
        fs::remove_dir_all(directory.path().join(name)).expect("the broker made it");
    }
    let broker = start(directory.path()).await;
    assert_eq!(client(&broker).image().cluster_id, cluster_id);
    assert!(client(&broker).image().topics.is_empty());
    stop(&broker).await;
}

/// The file is deleted in more than one step, so that the pause between two steps is tested too.
#[tokio::test(flavor = "multi_thread")]
async fn files_that_an_earlier_process_has_not_deleted_are_deleted() {
    let directory = directory();
    let deleting = directory.path().join("deleting");
    stop(&start(directory.path()).await).await;
    let file = fs::File::create(deleting.join("1024-4294967297-00000000000000000009-7.seg"));
    file.and_then(|file| file.set_len(40 << 20)).expect("there is room");
    let broker = start(directory.path()).await;
    let emptied = async {
        while fs::read_dir(&deleting).expect("it exists").next().is_some() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, emptied).await.expect("the files are deleted");
    stop(&broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_that_cannot_be_opened_are_not_blamed_on_a_full_disk() {
    let directory = directory();
    stop(&start(directory.path()).await).await;
    let quorums = directory.path().join("quorums");
    fs::remove_dir_all(&quorums).and_then(|()| fs::write(&quorums, "")).expect("it is writable");
    let error = refused(options(directory.path())).await;
    assert!(matches!(error, StartError::Log { error: mq_log::OpenError::Io { .. }, .. }), "{error}");
}
