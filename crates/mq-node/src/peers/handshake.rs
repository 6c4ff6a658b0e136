//! The handshake that begins every connection between brokers, and the pings that follow it on a control connection.

use super::Peers;
use super::connection::{Connection, PeerError, in_time};
use super::link::Link;
use super::proofs::Greeted;
use crate::clock::wall_ms;
use mq_peer::wire::{self, Consequence, Purpose};
use mq_peer::{Admission, Evidence, Expulsion, Hello, Refusal};
use mq_types::BrokerId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::net::TcpStream;

impl Peers {
    /// Opens a connection. Returns who is at `endpoint`, if both brokers let each other in.
    pub(super) async fn dial(
        &self,
        endpoint: &str,
        purpose: Purpose,
        to: Option<BrokerId>,
    ) -> Result<(Hello, Connection), PeerError> {
        let addresses = self.resolver.resolve(endpoint).await?;
        let greeting = wire::Greeting {
            hello: Some(self.introduction()),
            purpose: purpose.into(),
            to: to.map_or(0, |to| to.0),
            ..wire::Greeting::default()
        };
        let ((peer, refusal), connection) = in_time(self.silence_max, async {
            let socket = TcpStream::connect(&addresses[..]).await?;
            // A probe may have reached this very broker.
            if to.is_some() {
                *self.accepted_at.lock() = Some(Instant::now());
            }
            let (mut connection, certified) = self.connect(socket, &addresses).await?;
            Ok((self.greet(&mut connection, &certified, greeting).await?, connection))
        })
        .await?;
        if let Err(unproved) = self.identity.authenticate(&peer, connection.reader.evidence) {
            // The refusal may say more about the mistake, but a stranger must not make this broker stop.
            let retry = |refusal| wire::Refusal { consequence: Consequence::Retry.into(), ..refusal };
            return Err(refusal.map(retry).map_or(unproved.into(), PeerError::Refused));
        }

        let own = self.identity.hello();
        let Some(refusal) = refusal else {
            self.check(&peer)?;
            if peer.is_peer_of(&own) && peer.has_had_majority {
                self.has_met_working_peer.store(true, Ordering::SeqCst);
            }
            return Ok((peer, connection));
        };
        let expulsion =
            Expulsion::of(&own, &peer, &refusal).filter(|_| to.is_none_or(|to| to == peer.broker));
        let error = PeerError::Refused(refusal);
        let why = format!("refused by broker {}: {error}", peer.broker);
        match expulsion {
            Some(Expulsion::Certain) => self.expel(why),
            Some(Expulsion::UnlessClusterWorks) => {
                let _ = self.given_up.set(why);
                // Before the engines run, the answers of the other peers may still be on their way.
                if self.broker.get().is_some() {
                    self.stop_if_given_up();
                }
            }
            None => {}
        }
        Err(error)
    }

    /// Expels this broker if its cluster was given up, and has shown no sign of a majority.
    pub(super) fn stop_if_given_up(&self) {
        let works = self.images.current().is_known() || self.has_met_working_peer.load(Ordering::SeqCst);
        if let Some(why) = self.given_up.get().filter(|_| !works) {
            self.expel(why.clone());
        }
    }

    fn expel(&self, why: String) {
        if self.expelled.set(why).is_ok() {
            self.tasks.cancel();
        }
    }

    /// Answers a greeting.
    pub(super) async fn answer(
        &self,
        greeted: &mut Greeted,
        refusal: Option<&Refusal>,
    ) -> Result<(), PeerError> {
        self.send_answer(greeted, self.introduction(), refusal).await
    }

    /// Answers a caller that has not proved enough. Returns what it was told.
    pub(super) async fn refuse_stranger(
        &self,
        greeted: &mut Greeted,
        unproved: Refusal,
    ) -> Result<Refusal, PeerError> {
        let Greeted { peer, greeting, .. } = &*greeted;
        let named_cluster_id =
            if peer.has_cluster() { &peer.cluster_id } else { &greeting.inquired_cluster_id };
        let hello = self.identity.hello().for_stranger(named_cluster_id);
        let refusal = self.with_admission(peer, |admission| admission.refuse_stranger(peer, unproved));
        self.send_answer(greeted, hello.encode(), Some(&refusal)).await?;
        Ok(refusal)
    }

    /// Decides whether this broker talks to `peer`.
    pub(super) fn check(&self, peer: &Hello) -> Result<(), Refusal> {
        self.with_admission(peer, |admission| admission.check(peer))
    }

    fn with_admission<T>(&self, peer: &Hello, decide: impl FnOnce(Admission<'_>) -> T) -> T {
        let image = self.images.current();
        let mut own = self.identity.hello();
        // The roster learns of a raise up to a second later.
        own.cluster_level = own.cluster_level.max(image.is_known().then_some(image.level));
        let connected_run = self.link(peer.broker).and_then(|link| link.connected_run());
        decide(Admission { own: &own, roster: &self.identity.roster.lock(), image: &image, connected_run })
    }

    /// Connects to a broker that was let in, and to its contacts. Returns its link, if it is a peer of this broker.
    pub(super) fn meet(self: &Arc<Peers>, peer: &Hello) -> Option<Arc<Link>> {
        if !peer.is_peer_of(&self.identity.hello()) {
            return None;
        }
        for (broker, endpoint) in peer.contacts.iter().chain([(&peer.broker, &peer.endpoint)]) {
            self.set_endpoint(*broker, endpoint);
        }
        self.link(peer.broker)
    }

    /// The next ping for the broker of `link`.
    pub(super) fn ping(&self, link: &Link) -> wire::Ping {
        let dial_problem = link.lasting_problem(self.silence_max).unwrap_or_default();
        wire::Ping {
            age: self.identity.age(),
            wall_ms: wall_ms(),
            dial_problem,
            is_one_way: !link.is_connected(),
            vitals: self.vitals.lock().clone(),
            padding: Vec::new(),
            members: BTreeMap::new(),
        }
    }

    /// The keys of the connected brokers. A member that was down needs those of the brokers that have joined meanwhile.
    pub(super) fn vouch(&self) -> BTreeMap<u32, wire::MemberKey> {
        let connected = self.links().into_iter().filter(|link| link.is_connected());
        let connected = Vec::from_iter(connected.map(|link| link.broker));
        self.identity.roster.lock().members.vouch_for(&connected)
    }

    /// Takes note of a ping. The peer is checked again, since it may have been removed after its handshake.
    pub(super) fn heard(
        &self,
        peer: &Hello,
        evidence: Evidence,
        ping: &mut wire::Ping,
    ) -> Result<(), Refusal> {
        self.check(peer)?;
        ping.members.remove(&self.id.0);
        // The peer may not have noticed yet that a broker which is connected here has a new data directory.
        ping.members.retain(|broker, _| self.link(BrokerId(*broker)).is_none_or(|link| !link.is_connected()));
        self.identity.note(peer, evidence, ping)
    }

    fn introduction(&self) -> wire::Hello {
        let connected = self.statuses().into_iter().filter(|peer| peer.is_connected);
        let contacts = connected.map(|peer| (peer.broker, peer.endpoint)).collect();
        let has_had_majority = self.images.current().is_known();
        Hello { contacts, has_had_majority, ..self.identity.hello() }.encode()
    }
}
