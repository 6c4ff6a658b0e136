//! Peers that run a version below [`Level::OLDEST_SERVED`]. While one runs, the cluster does not raise its level.

use super::Peers;
use mq_engine::Input;
use mq_types::{Level, QuorumId};
use std::convert::Infallible;
use std::time::{Duration, Instant};

/// For how long no older broker must have been connected before the cluster goes on without those that it lists.
const ABSENCE_MIN: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What to do about the connected brokers that are too old; `None`: there are none.
pub(crate) fn advice_on_older_peers(peers: &Peers) -> Option<String> {
    let older = peers.statuses().into_iter().filter(|peer| peer.is_connected && peer.is_too_old);
    let older = Vec::from_iter(older.map(|peer| format!("broker {}", peer.broker)));
    (!older.is_empty()).then(|| {
        format!(
            "a version before 0.{} still runs on {}; upgrade or stop it",
            Level::OLDEST_SERVED,
            older.join(" and ")
        )
    })
}

/// Logs that older brokers run, or tells the engine that none does.
pub(crate) async fn watch_older_peers(peers: &Peers) -> Infallible {
    let mut absent_since = Instant::now();
    loop {
        if let Some(advice) = advice_on_older_peers(peers) {
            peers.complain(&format!("waiting to raise the cluster's level: {advice}"));
            absent_since = Instant::now();
        } else if absent_since.elapsed() >= ABSENCE_MIN {
            peers.inboxes.of(QuorumId::CONTROLLER).offer(Input::NoOlderPeer);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
