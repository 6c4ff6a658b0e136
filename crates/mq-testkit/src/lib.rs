//! Starts brokers in the process of a test, on the real disk and on loopback. A test adds the front end that it needs.
//! Tests of whole processes use `mq-tests` instead.

mod broker;
mod cluster;
pub mod permissions;
mod port;
pub mod unit;

use futures::future::{BoxFuture, LocalBoxFuture, join_all};
use mq_broker::{Broker, Limits, Options, PartitionView, Session};
use mq_types::{BrokerId, QuorumId};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

pub use broker::{Running, Stopped};
pub use cluster::Cluster;
pub use mq_wait::{LONG, eventually, require, wait_at_most, wait_for, within};
pub use port::{Port, listen, listen_at};

/// A busy machine can stall a broker for longer than the default. The others would then take over its partitions, without
/// their locks, and the controller would refuse to place replicas on it.
const PATIENT_ELECTION_TIMEOUT_MS: u64 = 10_000;

/// A new directory in `target/tmp`. `/tmp` may be in memory, where a sync does nothing.
#[must_use]
pub fn directory() -> TempDir {
    let Some(profile_dir) = mq_wait::profile_dir() else {
        return tempfile::tempdir().expect("there is a temporary directory");
    };

    let scratch = profile_dir.with_file_name("tmp");
    std::fs::create_dir_all(&scratch).expect("the target directory is writable");
    tempfile::tempdir_in(scratch).expect("the target directory is writable")
}

/// The options of broker 1, which take little of the machine: one shard, no ballast and small files.
fn options(directory: &Path) -> Options {
    let mut options = Options {
        shards: 1,
        preallocate_step_bytes: 1 << 20,
        journal_bytes: 1 << 20,
        // Other tests write to the same file system, and one sync of it would wait for them all.
        syncfs: false,
        // A test that ends deletes the directory under its broker. The default would then end all other tests.
        fatal: Arc::new(|error| panic!("{error}")),
        ..Options::new(directory, BrokerId(1))
    };
    options.limits.disk_ballast_bytes = 0;
    options
}

/// These limits for a test in which no request is meant to time out. The syncs that give a new partition its leader may
/// take many seconds on a busy disk.
#[must_use]
pub fn patient(limits: Limits) -> Limits {
    let long_ms = LONG.as_secs() * 1_000;
    Limits { request_timeout_ms: long_ms, leaders_wait_ms: long_ms, ..limits }
}

/// Starts a single broker with its exchanges and [`patient`] limits, after `adjust` has changed its options.
pub fn start(adjust: &dyn Fn(&mut Options)) -> BoxFuture<'static, Running> {
    let stopped = Stopped::default().with(&|options| options.limits = patient(options.limits)).with(adjust);
    Box::pin(async { stopped.start().await.with_exchanges() })
}

/// Starts the brokers 1 to `count` with their exchanges, after `adjust` has changed the options of each. Their peer ports
/// are any that are free, and a silent broker is noticed late, so a test of restarts or pauses needs a [`Cluster`] instead.
///
/// Returns when all are connected and vote in quorum 0, so `count` is 1, 3 or 5.
pub fn start_cluster(count: usize, adjust: &dyn Fn(&mut Options)) -> LocalBoxFuture<'_, Vec<Running>> {
    Box::pin(within(async move {
        let peers = join_all((0..count).map(|_| listen())).await;
        let seeds =
            Vec::from_iter(peers.iter().map(|(_, address)| address.to_string()).filter(|_| count > 1));
        let started = (1..).zip(peers).map(async |(id, (listener, address))| {
            let stopped = Stopped::default().with(&|options| {
                options.broker_id = BrokerId(id);
                options.peer_endpoint = address.to_string();
                options.seeds = seeds.clone();
                options.election_timeout_ms = PATIENT_ELECTION_TIMEOUT_MS;
                adjust(options);
            });
            let running = stopped.try_start(Some(listener)).await.expect("the broker starts");
            eventually(async || require(is_in_cluster_of(&running, count), "a broker has not joined")).await;
            running.with_exchanges()
        });
        join_all(started).await
    }))
}

fn is_in_cluster_of(broker: &Broker, count: usize) -> bool {
    let connected_count = broker.peers().iter().filter(|peer| peer.is_connected).count();
    let voters_count =
        |view: PartitionView| view.members.iter().filter(|it| it.voter && !it.incoming).count();
    let controller = broker.with_session(Session::local("test")).view(QuorumId::CONTROLLER);
    connected_count + 1 == count && controller.map(voters_count) == Some(count)
}
