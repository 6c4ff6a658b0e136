//! What the network to other brokers does every second: it follows the metadata, compares clocks, stores the roster,
//! and looks for peers that are missing.

use super::Peers;
use super::connection::PeerError;
use crate::clock::wall_ms;
use mq_engine::Input;
use mq_peer::Founding;
use mq_types::Level;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
/// How often the age of the data directory is raised. A younger copy of the directory is not recognised by its age.
const AGE_INTERVAL: Duration = Duration::from_secs(60);
/// For how long a broker is tried that the metadata does not list. It may be joining.
const UNLISTED_MS_MAX: i64 = 10_000;

pub(super) async fn run(peers: Arc<Peers>) {
    let (mut aged_at, mut was_skewed) = (Instant::now(), false);
    let mut images = peers.images.watch();
    let mut is_closed = peers.is_closed.subscribe();
    loop {
        let broker_count = peers.images.current().brokers.len();
        follow_image(&peers);
        let skew_ms = peers.clock_skew_ms();
        let is_skewed = skew_ms.is_some();
        if std::mem::replace(&mut was_skewed, is_skewed) != is_skewed {
            match skew_ms {
                Some(ahead_ms) => tracing::warn!(
                    ahead_ms,
                    "the wall clock differs from those of most brokers; set it right"
                ),
                None => tracing::info!("the wall clock no longer differs from those of most brokers"),
            }
            peers.inboxes.iter().for_each(|inbox| inbox.push([Input::ClockSkew { is_skewed }]));
        }
        let mut age = peers.identity.age();
        if aged_at.elapsed() >= AGE_INTERVAL && peers.statuses().iter().any(|peer| peer.is_connected) {
            (aged_at, age) = (Instant::now(), age + 1);
        }
        peers.store_roster(age).await;
        // A new broker is connected at once: calls for it are refused until then.
        let grown = images.wait_for(|_| peers.images.current().brokers.len() > broker_count);
        tokio::select! {
            _ = timeout(INTERVAL, grown) => {}
            // The roster is stored at once, or the broker would start open to strangers after a crash.
            _ = is_closed.changed() => {}
        }
    }
}

/// Calls a seed while a peer is missing: it may have another address by now, which the seed knows. Also calls until
/// the seed answers as a member, since seeds with empty disks found a second cluster if nobody calls them.
pub(super) async fn call_seed(peers: Arc<Peers>, seed: String) {
    let (mut is_member, mut pause) = (false, INTERVAL);
    loop {
        sleep(pause).await;
        if is_member && peers.statuses().iter().all(|peer| peer.is_connected) {
            continue;
        }
        let answer = peers.probe(&seed).await;
        is_member = answer.as_ref().is_ok_and(mq_peer::Hello::has_cluster);
        pause = match answer {
            Ok(_) if is_member => INTERVAL,
            Ok(_) | Err(PeerError::Io(_) | PeerError::Silent(_)) => Founding::CALL_INTERVAL,
            Err(error @ (PeerError::Refused(_) | PeerError::Http)) => {
                peers.complain(&format!("refused by the seed {seed}: {error}"));
                INTERVAL
            }
            Err(_) => INTERVAL,
        };
    }
}

fn follow_image(peers: &Arc<Peers>) {
    let image = peers.images.current();
    if image.cluster_id.is_empty() {
        return;
    }
    peers.identity.follow(&image);
    // An address from a handshake is newer than the one in the metadata.
    for (broker, info) in image.brokers.iter().filter(|(broker, _)| peers.link(**broker).is_none()) {
        peers.set_endpoint(*broker, &info.peer_endpoint);
    }
    for link in peers.links().into_iter().filter(|link| !image.brokers.contains_key(&link.broker)) {
        let status = link.status();
        if !status.is_connected
            && link.connected_run().is_none()
            && wall_ms() - status.since_ms > UNLISTED_MS_MAX
        {
            peers.links.lock().remove(&link.broker);
            peers.identity.roster.lock().forget(link.broker);
        }
    }
    let mut roster = peers.identity.roster.lock();
    // Even if a read-only controller keeps a lower level, older versions cannot read what this one writes.
    let level = image.level.max(Level::OLDEST_SERVED);
    roster.cluster_level = roster.cluster_level.max(Some(level));
}
