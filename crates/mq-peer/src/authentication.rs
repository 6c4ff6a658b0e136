//! Decides whether what another broker has proved is enough. Both ends of a connection apply this before
//! [`crate::Admission`], and again when the cluster closes.

use crate::{Evidence, Hello, Members, PEER_PROOFS, Refusal, Secret, SecretSource};

/// What a broker knows when it judges the proof of another one.
#[derive(Clone, Copy, Debug)]
pub struct Authentication<'a> {
    /// The broker that decides.
    pub own: &'a Hello,
    /// The members that it knows.
    pub members: &'a Members,
    /// Its secret.
    pub secret: Option<&'a Secret>,
}

impl Authentication<'_> {
    /// Decides whether `other` is trusted with this evidence.
    ///
    /// # Errors
    /// A proof is required, and the evidence is neither a credential nor the key of a member.
    pub fn check(self, other: &Hello, evidence: Evidence) -> Result<(), Refusal> {
        let is_proved = match evidence {
            Evidence::Credential => true,
            // A broker finds itself among its seeds.
            Evidence::Key => self.members.knows(other) || other.key == self.own.key,
            Evidence::None => false,
        };
        if is_proved || !self.requires_proof_of(other) {
            return Ok(());
        }
        Err(match self.secret {
            Some(_) => Refusal::OtherSecret { broker: other.broker, refuser: self.own.broker },
            None => Refusal::NoSecret { broker: other.broker, refuser: self.own.broker },
        })
    }

    /// A broker with a secret does not wait for the metadata, or a stranger could join while a cluster is founded.
    fn requires_proof_of(self, other: &Hello) -> bool {
        if self.members.is_closed() {
            return true;
        }
        let Some(secret) = self.secret else { return false };
        if self.own.has_cluster() {
            return self.own.cluster_level.is_some_and(|level| level >= PEER_PROOFS.level);
        }

        // Older clusters have an initial password too, and a broker must be able to join one during an upgrade.
        let is_older = other.cluster_level.unwrap_or(other.levels.newest) < PEER_PROOFS.level;
        !(is_older && secret.source == SecretSource::InitialPassword)
    }
}
