//! The first contact with other brokers, before the engines run: a new broker finds its cluster, and any broker hears
//! whether it is welcome before it can vote.

use super::Peers;
use super::connection::PeerError;
use crate::data_dir::{DataDir, Meta};
use crate::options::StartError;
use futures::future::join_all;
use mq_peer::wire::{Consequence, Purpose};
use mq_peer::{Founding, Hello};
use mq_types::Level;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long a broker waits for its seeds before the log says so. Brokers are seldom started at the same instant,
/// and the founder listens first.
const QUIET_WAIT: Duration = Founding::LISTEN_FIRST.saturating_add(Duration::from_secs(1));
/// How long a broker waits for its id to become free. After a power loss, its peers take a while to notice that the
/// earlier process is gone.
const ID_WAIT: Duration = Duration::from_secs(4);

/// For each endpoint, who has let this broker in, or what has gone wrong.
type Answers<E> = BTreeMap<String, Result<Hello, E>>;

impl Peers {
    /// Returns the content of `broker.meta` once it names a cluster. Waits for the seeds as long as it takes.
    pub(crate) async fn find_cluster(self: &Arc<Peers>, data_dir: &DataDir) -> Result<Meta, StartError> {
        let own = self.identity.hello();
        if own.has_cluster() {
            let roster = self.identity.roster.lock().clone();
            roster.endpoints().for_each(|(broker, endpoint)| self.set_endpoint(broker, endpoint));
            let known = roster.endpoints().map(|(_, endpoint)| endpoint.to_owned());
            self.ask_for_admission(&known.chain(own.seeds).collect()).await?;
            return Ok(data_dir.meta().clone());
        }
        let began = Instant::now();
        let (cluster_id, cluster_created, level, answers) = loop {
            let (listened, mut endpoints) = (began.elapsed(), own.seeds.clone());
            endpoints.extend(self.callers.lock().endpoints(self.created_at.elapsed()).cloned());
            let mut answers = self.ask_for_admission(&endpoints).await?;
            for (endpoint, refusal) in self.callers.lock().refused(self.created_at.elapsed()) {
                answers.entry(endpoint.clone()).or_insert_with(|| Err(refusal.to_string()));
            }
            match Founding::decide(&own, &answers, listened) {
                Founding::Join(cluster_id) => {
                    let members = answers.values().flatten().filter(|peer| peer.cluster_id == cluster_id);
                    let level = members.filter_map(|member| member.cluster_level).max();
                    break (cluster_id, true, level, answers);
                }
                Founding::Found(level) if level < Level::OLDEST_SERVED => {
                    self.complain(&format!(
                        "waiting for a cluster: a seed runs version 0.{level}; upgrade it"
                    ));
                }
                Founding::Found(level) => {
                    let members = &mut self.identity.roster.lock().members;
                    let seeds = answers.values().flatten().filter(|seed| seed.broker != own.broker);
                    seeds.for_each(|seed| members.note_founder(seed));
                    break (uuid::Uuid::new_v4().to_string(), false, Some(level), answers);
                }
                Founding::Wait(_) if began.elapsed() < QUIET_WAIT => {}
                Founding::Wait(why) => self.complain(&format!("waiting for a cluster: {why}")),
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        };
        // Older versions must refuse the directory before anything in it depends on the level.
        self.identity.roster.lock().cluster_level = level;
        self.identity.store(0).await?;

        let meta = Meta { cluster_id, cluster_created, ..data_dir.meta().clone() };
        data_dir.write_meta(&meta)?;
        self.identity.set_cluster_id(&meta.cluster_id);
        tracing::info!(
            cluster = meta.cluster_id,
            "{} a cluster",
            if cluster_created { "joining" } else { "founding" }
        );
        answers.values().flatten().for_each(|seed| drop(self.meet(seed)));
        Ok(meta)
    }

    /// Asks who is at this endpoint, and connects to it if it is a peer.
    pub(super) async fn probe(self: &Arc<Peers>, endpoint: &str) -> Result<Hello, PeerError> {
        let (peer, _) = self.dial(endpoint, Purpose::Probe, None).await?;
        self.meet(&peer);
        Ok(peer)
    }

    /// Probes, and fails if an answer forbids this broker to start.
    async fn ask_for_admission(
        self: &Arc<Peers>,
        endpoints: &BTreeSet<String>,
    ) -> Result<Answers<String>, StartError> {
        let began = Instant::now();
        loop {
            let is_last = began.elapsed() > ID_WAIT;
            let probes = endpoints.iter().map(|at| async move { (at.clone(), self.probe(at).await) });
            let answers: Answers<PeerError> = join_all(probes).await.into_iter().collect();
            // A peer that is slow to answer may be the one that shows that the cluster works.
            let is_any_silent = answers.values().any(|answer| matches!(answer, Err(PeerError::Silent(_))));
            if is_any_silent && !is_last && self.given_up.get().is_some() {
                continue;
            }
            self.stop_if_given_up();
            if let Some(why) = self.expelled.get() {
                return Err(StartError::Refused(why.clone()));
            }
            let forbidden = answers.iter().find_map(|(endpoint, answer)| match answer {
                Err(error @ PeerError::Refused(refusal))
                    if refusal.consequence() == Consequence::DoNotStart =>
                {
                    Some(format!("refused by {endpoint}: {error}"))
                }
                _ => None,
            });
            match forbidden {
                Some(why) if is_last => return Err(StartError::Refused(why)),
                Some(_) => tokio::time::sleep(ASK_AGAIN_AFTER).await,
                None => {
                    let as_text = |error: PeerError| error.to_string();
                    return Ok(answers
                        .into_iter()
                        .map(|(at, answer)| (at, answer.map_err(as_text)))
                        .collect());
                }
            }
        }
    }
}
