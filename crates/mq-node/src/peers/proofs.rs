//! The frames of a handshake, with the challenge and the proofs that take the place of certificates without TLS.
//! `mq-peer` makes and judges the proofs.

use super::Peers;
use super::connection::{Connection, PeerError, in_time};
use super::tls::Certified;
use mq_model::access::Mode;
use mq_model::image::Image;
use mq_peer::{Evidence, Frame, HANDSHAKE_BYTES_MAX, Hello, Nonce, Refusal, Side, Transcript, wire};
use prost::Message;

/// A connection whose greeting was read, and is not answered yet.
pub(super) struct Greeted {
    pub(super) connection: Connection,
    pub(super) peer: Hello,
    /// Without its `hello`.
    pub(super) greeting: wire::Greeting,
    /// `None`: the caller expects no proof.
    transcript: Option<Transcript>,
}

impl Peers {
    /// Sends a greeting, and reads who answers, and its refusal if there is one. Sets the connection's evidence.
    pub(super) async fn greet(
        &self,
        connection: &mut Connection,
        certified: &Certified,
        mut greeting: wire::Greeting,
    ) -> Result<(Hello, Option<wire::Refusal>), PeerError> {
        let Connection { reader, writer } = connection;
        let secret = self.identity.secret.as_ref();
        if certified.evidence() == Evidence::None {
            greeting.nonce = rand::random::<Nonce>().to_vec();
        }
        let mut transcript = Transcript::default();
        transcript.add(&greeting.encode_to_vec());
        writer.write(&Frame::new(greeting).encode()).await?;

        let mut answer: wire::Answer = reader.read_handshake(&mut transcript).await?;
        let mut its_proof = None;
        if !answer.challenge.is_empty() {
            let proof = transcript.prove(Side::Caller, &self.identity.key, secret);
            writer.write(&Frame::new(proof).encode()).await?;
            answer = reader.read_handshake(&mut transcript).await?;
            its_proof = Some(reader.read::<wire::Proof>(HANDSHAKE_BYTES_MAX).await?.head);
        }

        let peer = Hello::decode(answer.hello)?;
        certified.check(&peer)?;
        reader.evidence = match its_proof {
            Some(proof) => transcript.verify(Side::Listener, &peer, &proof, secret),
            None => certified.evidence(),
        };
        Ok((peer, answer.refusal))
    }

    /// Reads a greeting, and challenges the caller if it can prove something. Sets the connection's evidence.
    pub(super) async fn challenge(
        &self,
        mut connection: Connection,
        certified: &Certified,
    ) -> Result<Greeted, PeerError> {
        let Connection { reader, writer } = &mut connection;
        let mut transcript = Transcript::default();
        let mut greeting: wire::Greeting = reader.read_handshake(&mut transcript).await?;
        let peer = Hello::decode(greeting.hello.take())?;
        certified.check(&peer)?;
        if greeting.nonce.is_empty() {
            reader.evidence = certified.evidence();
            return Ok(Greeted { connection, peer, greeting, transcript: None });
        }

        let challenge = wire::Answer { challenge: rand::random::<Nonce>().to_vec(), ..Default::default() };
        transcript.add(&challenge.encode_to_vec());
        writer.write(&Frame::new(challenge).encode()).await?;

        let proof: wire::Proof = reader.read(HANDSHAKE_BYTES_MAX).await?.head;
        reader.evidence = transcript.verify(Side::Caller, &peer, &proof, self.identity.secret.as_ref());
        Ok(Greeted { connection, peer, greeting, transcript: Some(transcript) })
    }

    /// Sends the answer to a greeting, with this broker's proof if the caller expects one.
    pub(super) async fn send_answer(
        &self,
        greeted: &mut Greeted,
        hello: wire::Hello,
        refusal: Option<&Refusal>,
    ) -> Result<(), PeerError> {
        let answer =
            wire::Answer { hello: Some(hello), refusal: refusal.map(Refusal::encode), challenge: Vec::new() };
        let Connection { reader, writer } = &mut greeted.connection;
        let proof = greeted.transcript.take().map(|mut transcript| {
            transcript.add(&answer.encode_to_vec());
            // A stranger could test guesses of the secret against a proof of it.
            let has_secret = reader.evidence == Evidence::Credential;
            let secret = if has_secret { self.identity.secret.as_ref() } else { None };
            transcript.prove(Side::Listener, &self.identity.key, secret)
        });

        let mut parts = Frame::new(answer).encode();
        parts.extend(proof.into_iter().flat_map(|proof| Frame::new(proof).encode()));
        in_time(self.silence_max, writer.write(&parts)).await
    }

    /// Closes the cluster to strangers, or opens it. Must come after [`crate::Security::follow`], and before the image is
    /// published: a change of access is promised to be in force when its call returns.
    pub(crate) fn follow_access(&self, image: &Image) {
        let wants_proofs = self.security.authority.mode() == Mode::Enforce || self.identity.secret.is_some();
        let members = &mut self.identity.roster.lock().members;
        members.follow(image, wants_proofs);

        let is_closed = members.is_closed();
        self.is_closed.send_if_modified(|was_closed| std::mem::replace(was_closed, is_closed) != is_closed);
    }

    /// Waits until the cluster closes, and one of these handshakes has not proved enough.
    pub(super) async fn until_distrusted(&self, handshakes: &[(&Hello, Evidence)]) -> Refusal {
        let mut is_closed = self.is_closed.subscribe();
        loop {
            for (peer, evidence) in handshakes {
                if let Err(refusal) = self.identity.authenticate(peer, *evidence) {
                    return refusal;
                }
            }
            is_closed.changed().await.expect("the sender is a part of self");
        }
    }
}
