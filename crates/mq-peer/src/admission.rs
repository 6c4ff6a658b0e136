//! The rules of the handshake: which brokers may talk to each other. Both ends of a connection apply them.
//!
//! They guard against mistakes, not against attackers, whom certificates and [`crate::Authentication`] keep out.
//!
//! A refused directory may have the last copy of a record, so no refusal advises deleting one.

use crate::wire::{self, Consequence};
use crate::{Hello, Roster};
use mq_model::image::Image;
use mq_types::{BrokerId, Level, Levels, QuorumId};

/// Why a broker is not let in. Each message can stand in the log of either side.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the variants and their fields are")]
pub enum Refusal {
    #[error(
        "broker {broker} belongs to the cluster {its}, not to {ours}; correct peer.seeds, and check that each \
         broker has the right data directory"
    )]
    OtherCluster { broker: BrokerId, its: String, ours: String },
    #[error(
        "broker {0} runs without seeds, and its cluster can grow only after it was restarted with the same peer.seeds as \
         the others: without them it would bootstrap a second cluster if it lost its disk"
    )]
    NoSeeds(BrokerId),
    #[error(
        "the new broker {broker} has the seeds [{its}], not [{ours}]; give all brokers the same peer.seeds"
    )]
    OtherSeeds { broker: BrokerId, its: String, ours: String },
    #[error("another process runs as broker {0}; give each broker an id and a data directory of its own")]
    IdInUse(BrokerId),
    #[error(
        "broker {broker} supports {levels}, and the cluster has level {level}; run a version that supports it"
    )]
    Level { broker: BrokerId, levels: Levels, level: Level },
    #[error(
        "the data directory of broker {0} is an old copy, perhaps from a backup, and has forgotten votes and \
         acknowledged records; start the broker with its newest directory. If that is gone, and `mqctl cluster \
         health` shows that the others serve all partitions, move the copy away and start again: the broker gets the \
         records from them. If most brokers are copies, keep all directories, and run `mqd recover` on them"
    )]
    OldCopy(BrokerId),
    #[error(
        "the data directory of broker {0} is an old copy, perhaps from a backup, and its cluster has no majority; \
         keep the directory, and start the other brokers first. If most brokers are copies, stop all, and run \
         `mqd recover` with all of them as survivors (see `mqd recover --help`)"
    )]
    OldCopyWithoutMajority(BrokerId),
    #[error(
        "broker {0} has joined with another data directory since it last used this one; start it with that one. \
         If that one is gone, and the other brokers serve all partitions, move this one away and start again"
    )]
    Replaced(BrokerId),
    #[error("broker {0} was removed from the cluster; to let it join again, move its data directory away")]
    Removed(BrokerId),
    #[error(
        "broker {broker} belongs to a cluster that was given up by `mqd recover`, and may have records that the new one \
         lacks, so keep its data directory. To continue with the old cluster, stop the recovered brokers; to join the new \
         one, move the directory away"
    )]
    GivenUp { broker: BrokerId, has_peers: bool },
    #[error(
        "broker {broker} does not have the secret of broker {refuser}, and is no member that it knows; give all brokers \
         the same peer.secret, which defaults to the initial password, or use TLS"
    )]
    OtherSecret { broker: BrokerId, refuser: BrokerId },
    #[error(
        "broker {broker} is no member that broker {refuser} knows, and logins are enforced; restart the brokers one at a \
         time with the same peer.secret, which broker {refuser} lacks, or use TLS"
    )]
    NoSecret { broker: BrokerId, refuser: BrokerId },
}

impl Refusal {
    /// What the refused broker is told.
    pub fn encode(&self) -> wire::Refusal {
        let consequence = match self {
            // A broker of a version without `Expulsion` would obey even as a part of a working majority.
            Refusal::GivenUp { has_peers: true, .. } => Consequence::Retry,
            Refusal::OldCopy(_)
            | Refusal::OldCopyWithoutMajority(_)
            | Refusal::Replaced(_)
            | Refusal::Removed(_)
            | Refusal::GivenUp { .. } => Consequence::Stop,
            Refusal::Level { levels, level, .. } if levels.newest < *level => Consequence::Stop,
            Refusal::IdInUse(_) => Consequence::DoNotStart,
            // A broker may only seem too new, to one that has not heard yet that the level was raised.
            Refusal::Level { .. } => Consequence::Retry,
            Refusal::OtherCluster { .. }
            | Refusal::NoSeeds(_)
            | Refusal::OtherSeeds { .. }
            | Refusal::OtherSecret { .. }
            | Refusal::NoSecret { .. } => Consequence::Retry,
        };
        wire::Refusal { message: self.to_string(), consequence: consequence.into() }
    }
}

/// How a refusal that says to stop binds the refused broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expulsion {
    /// The broker's own cluster, or the one that it wants to join, has refused it.
    Certain,
    /// `mqd recover` has given the broker's cluster up. The broker stops unless it or a peer has had a majority
    /// ([`Hello::has_had_majority`]): otherwise a recovery by mistake would end a cluster that works.
    UnlessClusterWorks,
}

impl Expulsion {
    /// What follows for `own` from a refusal by `refuser`. `None`: the broker need not stop.
    pub fn of(own: &Hello, refuser: &Hello, refusal: &wire::Refusal) -> Option<Expulsion> {
        let is_foreign = own.has_cluster() && own.cluster_id != refuser.cluster_id;
        let expulsion = if is_foreign { Expulsion::UnlessClusterWorks } else { Expulsion::Certain };
        (refusal.consequence() == Consequence::Stop).then_some(expulsion)
    }
}

/// What a broker knows when it decides about another one.
#[derive(Clone, Copy, Debug)]
pub struct Admission<'a> {
    /// The broker that decides.
    pub own: &'a Hello,
    /// Its roster.
    pub roster: &'a Roster,
    /// Its metadata. No rule refuses a broker because this is out of date.
    pub image: &'a Image,
    /// The process that is connected under the other broker's id now.
    pub connected_run: Option<u64>,
}

impl Admission<'_> {
    /// Decides whether this broker talks to `other`.
    ///
    /// # Errors
    /// Why it does not.
    pub fn check(self, other: &Hello) -> Result<(), Refusal> {
        let (own, broker) = (self.own, other.broker);
        // A broker finds itself among its seeds. And a new broker is no judge of one that belongs to a cluster.
        if (broker, other.run) == (own.broker, own.run) || (other.has_cluster() && !own.has_cluster()) {
            return Ok(());
        }
        if other.has_cluster() { self.check_member(other) } else { self.check_seeds(other) }?;
        if let Some(level) = own.cluster_level.filter(|level| !other.levels.contains(*level)) {
            return Err(Refusal::Level { broker, levels: other.levels, level });
        }
        if broker == own.broker || self.connected_run.is_some_and(|run| run != other.run) {
            return Err(Refusal::IdInUse(broker));
        }
        Ok(())
    }

    /// What `other` is told after [`crate::Authentication`] has refused it with `unproved`. The key of a former member is
    /// forgotten, but it must still hear that it has to stop. The other refusals would tell a stranger too much.
    pub fn refuse_stranger(self, other: &Hello, unproved: Refusal) -> Refusal {
        match self.check(other) {
            Err(former @ (Refusal::Removed(_) | Refusal::Replaced(_) | Refusal::GivenUp { .. })) => former,
            Err(copy @ (Refusal::OldCopy(_) | Refusal::OldCopyWithoutMajority(_))) => copy,
            _ => unproved,
        }
    }

    /// Only new brokers need the same seeds, so that a cluster's seeds can be changed broker by broker.
    fn check_seeds(self, other: &Hello) -> Result<(), Refusal> {
        let list = |hello: &Hello| Vec::from_iter(hello.seeds.iter().map(String::as_str)).join(", ");
        if self.own.seeds.is_empty() {
            return Err(Refusal::NoSeeds(self.own.broker));
        }
        if self.own.seeds != other.seeds {
            return Err(Refusal::OtherSeeds { broker: other.broker, its: list(other), ours: list(self.own) });
        }
        Ok(())
    }

    fn check_member(self, other: &Hello) -> Result<(), Refusal> {
        let (image, broker) = (self.image, other.broker);
        if self.roster.given_up_clusters.contains(&other.cluster_id) {
            return Err(Refusal::GivenUp { broker, has_peers: !other.contacts.is_empty() });
        }
        if other.cluster_id != self.own.cluster_id {
            let (its, ours) = (other.cluster_id.clone(), self.own.cluster_id.clone());
            return Err(Refusal::OtherCluster { broker, its, ours });
        }
        if image.is_removed(other.directory) {
            return Err(Refusal::Removed(broker));
        }
        // Another directory alone proves nothing: the image may be older than the broker's new disk.
        if image.brokers.get(&broker).is_some_and(|info| info.directory != other.directory)
            && other
                .controller_replica
                .is_some_and(|replica| image.was_removed(QuorumId::CONTROLLER, replica))
        {
            return Err(Refusal::Replaced(broker));
        }
        if self.roster.is_old_copy(other) {
            return Err(match image.is_known() {
                true => Refusal::OldCopy(broker),
                false => Refusal::OldCopyWithoutMajority(broker),
            });
        }
        Ok(())
    }
}
