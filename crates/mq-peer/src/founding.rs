//! Decides whether a broker with an empty data directory founds a cluster, joins one, or waits.
//!
//! Two clusters must never be founded from one list of seeds. So only the seed with the lowest id founds, and only when
//! every seed has answered that it belongs to no cluster. A majority would not do: the silent seed may have the data.

use crate::Hello;
use mq_types::Level;
use std::collections::{BTreeMap, BTreeSet};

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
    /// Decides by the `answers` of all seeds: who has let this broker in, or why the handshake has failed.
    pub fn decide(own: &Hello, answers: &BTreeMap<String, Result<Hello, String>>) -> Founding {
        assert!(answers.keys().eq(&own.seeds), "every seed was asked");
        let seeds = || answers.values().flatten();
        let members = seeds().filter(|seed| seed.has_cluster());
        let clusters: BTreeSet<&String> = members.map(|seed| &seed.cluster_id).collect();
        match Vec::from_iter(clusters)[..] {
            [] => {}
            [cluster_id] => return Founding::Join(cluster_id.clone()),
            [one, other, ..] => {
                return Founding::Wait(format!(
                    "the seeds belong to two clusters, {one} and {other}; correct peer.seeds"
                ));
            }
        }
        let failed =
            answers.iter().filter_map(|(seed, answer)| Some(format!("{seed}: {}", answer.as_ref().err()?)));
        let failed: Vec<String> = failed.collect();
        if !failed.is_empty() {
            return Founding::Wait(format!("not every seed has agreed ({})", failed.join("; ")));
        }
        let mut by_id = BTreeMap::new();
        if let Some(twice) = seeds().find(|seed| by_id.insert(seed.broker, seed.run).is_some()) {
            let broker = twice.broker;
            return Founding::Wait(format!(
                "two seeds answer as broker {broker}; each needs an id of its own"
            ));
        }
        if let Some((founder, _)) = by_id.first_key_value().filter(|(_, run)| **run != own.run) {
            return Founding::Wait(format!("broker {founder} has not founded the cluster yet"));
        }
        let level = seeds().map(|seed| seed.levels.newest).fold(own.levels.newest, Level::min);
        match seeds().all(|seed| seed.levels.contains(level)) {
            true => Founding::Found(level),
            false => Founding::Wait("the seeds have no level in common; run one version on all".to_owned()),
        }
    }
}
