//! Decides whether a broker with an empty data directory founds a cluster, joins one, or waits.
//!
//! Two clusters must never be founded from one list of seeds. So only the seed with the lowest id founds, and only when
//! every seed has answered that it belongs to no cluster. A majority would not do: the silent seed may have the data.
//! So may a broker that is no seed. Such a broker keeps calling the seeds, and the founder listens for that first.

use crate::{BROKERS_MAX, Hello, Refusal};
use mq_types::Level;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For how long a caller counts after its last call.
const CALLER_KEPT: Duration = Duration::from_secs(10);

/// The members of a cluster that have called a broker which belongs to none. Times count from that broker's start.
#[derive(Clone, Debug, Default)]
pub struct Callers {
    last_call_by_endpoint: BTreeMap<String, Call>,
}

#[derive(Clone, Debug)]
struct Call {
    at: Duration,
    /// Why the caller's proof was not enough.
    refusal: Option<Refusal>,
}

impl Callers {
    /// Notes a call. A caller with wholly other seeds means an earlier owner of the address, and does not count.
    pub fn note(&mut self, own: &Hello, caller: &Hello, refusal: Option<Refusal>, now: Duration) {
        if own.has_cluster() || !caller.has_cluster() || own.seeds.is_disjoint(&caller.seeds) {
            return;
        }
        let calls = &mut self.last_call_by_endpoint;
        calls.retain(|_, call| now <= call.at + CALLER_KEPT);
        if calls.len() < BROKERS_MAX || calls.contains_key(&caller.endpoint) {
            calls.insert(caller.endpoint.clone(), Call { at: now, refusal });
        }
    }

    /// The endpoints to ask besides the seeds.
    pub fn endpoints(&self, now: Duration) -> impl Iterator<Item = &String> {
        self.recent(now).filter(|(_, call)| call.refusal.is_none()).map(|(endpoint, _)| endpoint)
    }

    /// The callers that have not proved enough. Such a caller may have the data, so it keeps a cluster from being founded.
    /// It is not asked, because it would get a proof against which it could test guesses of the secret.
    pub fn refused(&self, now: Duration) -> impl Iterator<Item = (&String, &Refusal)> {
        self.recent(now).filter_map(|(endpoint, call)| Some((endpoint, call.refusal.as_ref()?)))
    }

    fn recent(&self, now: Duration) -> impl Iterator<Item = (&String, &Call)> {
        self.last_call_by_endpoint.iter().filter(move |(_, call)| now <= call.at + CALLER_KEPT)
    }
}

/// What a broker does that belongs to no cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Founding {
    /// Found a cluster with this level.
    Found(Level),
    /// Join the cluster with this id.
    Join(String),
    /// Ask the seeds again later. The text says why.
    Wait(String),
}

impl Founding {
    /// How often a member of a cluster calls a seed that is down or empty.
    pub const CALL_INTERVAL: Duration = Duration::from_millis(250);
    /// How long a broker with seeds listens for such calls before it founds a cluster.
    pub const LISTEN_FIRST: Duration = Duration::from_secs(1);

    /// Decides by the `answers` of all seeds and [`Callers`], by endpoint: who has let this broker in, or why the
    /// handshake has failed. The broker had `listened` for so long when it looked at its callers.
    pub fn decide(
        own: &Hello,
        answers: &BTreeMap<String, Result<Hello, String>>,
        listened: Duration,
    ) -> Founding {
        assert!(own.seeds.iter().all(|seed| answers.contains_key(seed)), "every seed was asked");
        let (of_seeds, of_callers): (Vec<Answer<'_>>, Vec<Answer<'_>>) =
            answers.iter().partition(|(endpoint, _)| own.seeds.contains(*endpoint));
        // The seeds come first: a caller may be left over from a cluster that was given up.
        for (who, answers) in [("the seeds", &of_seeds), ("the brokers that contact this one", &of_callers)] {
            let members = hellos(answers).filter(|hello| hello.has_cluster());
            let clusters: BTreeSet<&String> = members.map(|member| &member.cluster_id).collect();
            match Vec::from_iter(clusters)[..] {
                [] => {}
                [cluster_id] => return Founding::Join(cluster_id.clone()),
                [one, other, ..] => {
                    return Founding::Wait(format!(
                        "{who} belong to two clusters, {one} and {other}; correct peer.seeds"
                    ));
                }
            }
        }
        if let Some(failed) = failures(&of_seeds) {
            return Founding::Wait(format!("not every seed has agreed ({failed})"));
        }
        if let Some(failed) = failures(&of_callers) {
            return Founding::Wait(format!(
                "a broker of an existing cluster contacts this one, and cannot be joined ({failed})"
            ));
        }
        let seeds = || hellos(&of_seeds);
        let mut by_id = BTreeMap::new();
        if let Some(twice) = seeds().find(|seed| by_id.insert(seed.broker, seed.run).is_some()) {
            let broker = twice.broker;
            return Founding::Wait(format!(
                "two seeds answer as broker {broker}; each needs an id of its own"
            ));
        }
        if let Some((founder, _)) = by_id.first_key_value().filter(|(_, run)| **run != own.run) {
            return Founding::Wait(format!("broker {founder} has not bootstrapped the cluster yet"));
        }
        if !own.seeds.is_empty() && listened < Founding::LISTEN_FIRST {
            return Founding::Wait("a broker of an existing cluster may still make contact".to_owned());
        }
        let level = seeds().map(|seed| seed.levels.newest).fold(own.levels.newest, Level::min);
        match seeds().all(|seed| seed.levels.contains(level)) {
            true => Founding::Found(level),
            false => Founding::Wait("the seeds have no level in common; run one version on all".to_owned()),
        }
    }
}

/// An endpoint, and who has answered there or why nobody has.
type Answer<'a> = (&'a String, &'a Result<Hello, String>);

fn hellos<'a>(answers: &[Answer<'a>]) -> impl Iterator<Item = &'a Hello> {
    answers.iter().copied().filter_map(|(_, answer)| answer.as_ref().ok())
}

fn failures(answers: &[Answer<'_>]) -> Option<String> {
    let failed = answers.iter().filter_map(|(at, answer)| Some(format!("{at}: {}", answer.as_ref().err()?)));
    failed.reduce(|all, next| format!("{all}; {next}"))
}
