//! Whom `mqd recover` asks before it gives a cluster up, and which answers forbid that.
//!
//! A broker that still runs with its data may have acknowledged records that the survivors lack, and may be part of a
//! majority that goes on beside the new cluster.

use crate::wire::Survivor;
use crate::{Hello, Roster};
use mq_model::image::Image;
use mq_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// What has come of a call to an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// Nothing listens there, or a program that is no broker.
    Nobody,
    /// A broker has said who it is.
    Broker(Box<Hello>),
    /// The connection was accepted, and then failed for this reason. A paused broker does that, and one that needs TLS.
    Unclear(String),
}

/// Why a recovery must not be made now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the variants and their fields are")]
pub enum Objection {
    #[error("broker {broker} runs at {endpoint}, belongs to this cluster, and has its data")]
    Runs { broker: BrokerId, endpoint: String },
    #[error(
        "broker {broker} may still run: {endpoint} accepts connections, but does not identify itself ({why}); if the \
         brokers use TLS, add --tls-dir"
    )]
    Unclear { broker: BrokerId, endpoint: String, why: String },
}

/// The other brokers of the cluster that a survivor is about to leave.
#[derive(Clone, Debug)]
pub struct Inquiry {
    cluster_id: String,
    survivors: BTreeSet<BrokerId>,
    /// The broker that was last known at each endpoint.
    expected: BTreeMap<String, BrokerId>,
}

impl Inquiry {
    /// Finds the brokers in the metadata of all `survivors`, and in the roster of `own`, which is one of them. The
    /// roster may have brokers and addresses that are newer than the metadata.
    pub fn new(own: BrokerId, survivors: &[Survivor], roster: &Roster) -> Inquiry {
        let mut expected = BTreeMap::new();
        for image in survivors.iter().filter_map(|survivor| Image::decode(&survivor.image).ok()) {
            expected.extend(image.brokers.iter().map(|(broker, info)| (info.peer_endpoint.clone(), *broker)));
        }
        expected.extend(roster.endpoints().map(|(broker, endpoint)| (endpoint.to_owned(), broker)));
        expected.retain(|_, broker| *broker != own);
        Inquiry {
            cluster_id: survivors.first().map(|survivor| survivor.cluster_id.clone()).unwrap_or_default(),
            survivors: survivors.iter().map(|survivor| BrokerId(survivor.broker)).collect(),
            expected,
        }
    }

    /// The id of the cluster that is to be given up.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The endpoints to call.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.expected.keys().map(String::as_str)
    }

    /// Judges what was heard at one of the [`Inquiry::endpoints`].
    pub fn judge(&self, endpoint: &str, heard: Heard) -> Option<Objection> {
        let (broker, endpoint) = (*self.expected.get(endpoint)?, endpoint.to_owned());
        match heard {
            Heard::Nobody => None,
            // A broker that has come back with an empty disk knows the cluster's id, but gets a replica of quorum 0
            // only from a majority.
            Heard::Broker(hello) => {
                let has_data = hello.cluster_id == self.cluster_id && hello.controller_replica.is_some();
                has_data.then_some(Objection::Runs { broker: hello.broker, endpoint })
            }
            // Another survivor may run in the new cluster already.
            Heard::Unclear(_) if self.survivors.contains(&broker) => None,
            Heard::Unclear(why) => Some(Objection::Unclear { broker, endpoint, why }),
        }
    }
}
