//! Resolves the host names of peers, so that a slow name server delays only the first connection to each.
//!
//! One dead name server makes every lookup take 5 s, which is longer than a handshake may take. A lookup therefore runs in
//! its own task, and a connection uses the previous result unless the new one comes promptly. Every attempt to connect starts
//! a lookup unless one is running, so a peer that has moved is found as soon as DNS knows of it. A stale address only costs
//! an attempt, because the handshake identifies the peer.

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a lookup may run before connections fall back to the previous result.
pub(super) const REFRESH_WAIT: Duration = Duration::from_millis(50);
/// How long a connection waits if there is no previous result. Two dead name servers cost 10 s.
const FIRST_RESULT_WAIT: Duration = Duration::from_secs(12);
/// A broker can have one name as a seed and advertise another.
const NAMES_MAX_COUNT: usize = 2 * mq_peer::BROKERS_MAX;

type LookUp = dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync;

/// The latest lookup of each `host:port`.
pub(super) struct Resolver {
    look_up: Box<LookUp>,
    lookups: Mutex<BTreeMap<String, Lookup>>,
}

#[derive(Clone)]
struct Lookup {
    started_at: Instant,
    /// `None` while the lookup runs.
    result: watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>,
    /// The result of the last earlier lookup that succeeded.
    previous: Option<Vec<SocketAddr>>,
}

impl Resolver {
    /// A resolver that asks the operating system.
    pub(super) fn system() -> Resolver {
        let look_up =
            |endpoint: String| async { Ok(tokio::net::lookup_host(endpoint).await?.collect()) }.boxed();
        Resolver { look_up: Box::new(look_up), lookups: Mutex::default() }
    }

    /// The addresses of `host:port`. The lookup continues if this call is cancelled or times out.
    pub(super) async fn resolve(&self, endpoint: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = endpoint.parse() {
            return Ok(vec![address]);
        }

        let Lookup { started_at, mut result, previous } = self.join_or_start(endpoint);
        let deadline =
            if previous.is_some() { started_at + REFRESH_WAIT } else { Instant::now() + FIRST_RESULT_WAIT };
        let _ = timeout_at(deadline, result.wait_for(Option::is_some)).await;

        match (result.borrow().clone(), previous) {
            // A prompt failure counts: the old address of a deleted host would only cost a timeout.
            (Some(result), _) => result.map_err(io::Error::other),
            (None, Some(previous)) => Ok(previous),
            (None, None) => {
                let message = format!("the DNS lookup took more than {} s", FIRST_RESULT_WAIT.as_secs());
                Err(io::Error::new(io::ErrorKind::TimedOut, message))
            }
        }
    }

    /// Each lookup occupies a thread and cannot be cancelled, so only one runs for an endpoint.
    fn join_or_start(&self, endpoint: &str) -> Lookup {
        let mut lookups = self.lookups.lock();
        let mut previous = None;
        if let Some(latest) = lookups.get(endpoint) {
            previous = match &*latest.result.borrow() {
                None => return latest.clone(),
                Some(Ok(addresses)) => Some(addresses.clone()),
                Some(Err(_)) => latest.previous.clone(),
            };
        }

        let (sender, result) = watch::channel(None);
        let running = (self.look_up)(endpoint.to_owned());
        tokio::spawn(async move {
            sender.send_replace(Some(running.await.map_err(|error| error.to_string())));
        });

        let lookup = Lookup { started_at: Instant::now(), result, previous };
        lookups.insert(endpoint.to_owned(), lookup.clone());
        if lookups.len() > NAMES_MAX_COUNT {
            let oldest = lookups.iter().min_by_key(|(_, lookup)| lookup.started_at);
            let oldest = oldest.expect("the map is full").0.clone();
            lookups.remove(&oldest);
        }
        lookup
    }
}

#[cfg(test)]
mod tests;
