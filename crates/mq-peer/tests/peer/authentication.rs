//! How brokers prove who they are without TLS, and whose proof is enough.

use crate::admission::{empty, foreign, member};
use mq_model::image::{BrokerInfo, Image};
use mq_peer::SecretSource::{InitialPassword, PeerSecret};
use mq_peer::Side::{Caller, Listener};
use mq_peer::{
    Admission, Authentication, Callers, DirectoryKey, Evidence, Hello, Members, PEER_PROOFS, Refusal, Roster,
    Secret, Transcript, wire,
};
use mq_types::{BrokerId, DirectoryId, Index, Level, Levels};
use std::time::Duration;

const KEY: DirectoryKey = DirectoryKey([2; 32]);

/// A broker of the present version, whose key follows from its id.
fn present(hello: Hello) -> Hello {
    let key = Some(DirectoryKey([hello.broker.0 as u8; 32]).public());
    let cluster_level = hello.cluster_level.and(Some(PEER_PROOFS.level));
    Hello { key, cluster_level, levels: Levels::SUPPORTED, ..hello }
}

fn transcript(frames: &[&str]) -> Transcript {
    let mut transcript = Transcript::default();
    frames.iter().for_each(|frame| transcript.add(frame.as_bytes()));
    transcript
}

/// Metadata that lists the brokers 1 and 2.
fn image(revision: u64, level: Level) -> Image {
    let info =
        |id| (BrokerId(u32::from(id)), BrokerInfo { directory: DirectoryId([id; 16]), ..Default::default() });
    Image { revision: Index(revision), level, brokers: [info(1), info(2)].into(), ..Image::default() }
}

/// Broker 1 has met the member 2 and the stranger 9, and has then closed at revision 10.
fn closed() -> Members {
    let mut members = Members::default();
    members.note(&present(member(2)));
    members.note(&present(member(9)));
    members.follow(&image(10, PEER_PROOFS.level), true);
    members
}

fn admits(
    own: &Hello,
    members: &Members,
    secret: Option<&Secret>,
    other: &Hello,
    evidence: Evidence,
) -> bool {
    Authentication { own, members, secret }.check(other, evidence).is_ok()
}

#[test]
fn a_proof_shows_the_key_and_the_secret_only_if_the_texts_are_equal() {
    let ours = Secret::derive("one", PeerSecret);
    let same = Secret::derive("one", InitialPassword);
    let other = Secret::derive("two", PeerSecret);
    let transcript = transcript(&["greeting", "challenge"]);
    for (its, own, evidence) in [
        (Some(&same), Some(&ours), Evidence::Credential),
        (Some(&other), Some(&ours), Evidence::Key),
        (None, Some(&ours), Evidence::Key),
        (Some(&ours), None, Evidence::Key),
        (None, None, Evidence::Key),
    ] {
        let proof = transcript.prove(Caller, &KEY, its);
        assert_eq!(transcript.verify(Caller, &present(member(2)), &proof, own), evidence);
    }
}

#[test]
fn a_proof_is_worthless_if_it_is_replayed_reflected_or_shown_for_another_key() {
    let secret = Secret::derive("one", PeerSecret);
    let prover = present(member(2));
    let original = transcript(&["greeting", "challenge"]);
    let proof = original.prove(Caller, &KEY, Some(&secret));
    for (transcript, side, peer) in [
        (&transcript(&["greeting", "another challenge"]), Caller, &prover),
        (&transcript(&["another greeting", "challenge"]), Caller, &prover),
        (&transcript(&["greetingch", "allenge"]), Caller, &prover),
        (&original, Listener, &prover),
        (&original, Caller, &present(member(3))),
        (&original, Caller, &member(2)),
    ] {
        assert_eq!(transcript.verify(side, peer, &proof, Some(&secret)), Evidence::None);
    }
    assert_eq!(original.verify(Caller, &prover, &wire::Proof::default(), Some(&secret)), Evidence::None);

    // A stranger signs with its own key, and adds the MAC that it has recorded.
    let later = transcript(&["greeting", "another challenge"]);
    for (transcript, side) in [(&later, Caller), (&original, Listener)] {
        let forged =
            wire::Proof { mac: proof.mac.clone(), ..transcript.prove(side, &DirectoryKey([9; 32]), None) };
        assert_eq!(transcript.verify(side, &present(member(9)), &forged, Some(&secret)), Evidence::Key);
    }
}

#[test]
fn a_closed_cluster_admits_only_a_credential_or_the_key_of_a_listed_member() {
    let own = present(member(1));
    let second = present(member(2));
    let stranger = present(member(9));
    for (other, evidence, is_admitted) in [
        (&second, Evidence::Key, true),
        (&own, Evidence::Key, true),
        (&stranger, Evidence::Credential, true),
        (&stranger, Evidence::Key, false),
        (&second, Evidence::None, false),
        (&own, Evidence::None, false),
        (&Hello { key: stranger.key, ..second.clone() }, Evidence::Key, false),
        (&Hello { key: second.key, ..stranger.clone() }, Evidence::Key, false),
        (&Hello { directory: DirectoryId([7; 16]), ..second.clone() }, Evidence::Key, false),
        (&member(2), Evidence::None, false),
    ] {
        assert_eq!(admits(&own, &closed(), None, other, evidence), is_admitted, "{evidence:?} of {other:?}");
        assert!(admits(&own, &Members::default(), None, other, evidence), "an open cluster admits all");
    }
}

#[test]
fn a_cluster_closes_only_from_level_16_and_no_older_image_opens_it() {
    let mut members = Members::default();
    members.follow(&image(5, Level::FIFTEENTH), true);
    assert!(!members.is_closed());

    let mut roster = Roster::default();
    roster.key = Some(KEY);
    roster.members = closed();
    let mut stored = Roster::decode(&roster.encode().into()).expect("it is sound");
    assert_eq!(stored, roster);
    stored.members.follow(&image(9, PEER_PROOFS.level), false);
    assert!(stored.members.is_closed());
    stored.members.follow(&image(11, PEER_PROOFS.level), false);
    assert!(!stored.members.is_closed());
}

#[test]
fn a_founding_seed_stays_a_member_if_the_cluster_closes_before_it_has_joined() {
    let seed = present(empty(3));
    let mut members = Members::default();
    members.note_founder(&seed);
    members.follow(&image(1, PEER_PROOFS.level), true);
    assert!(admits(&present(member(1)), &members, None, &seed, Evidence::Key));
}

#[test]
fn a_secret_is_required_before_there_is_metadata_except_of_older_clusters() {
    let explicit = Secret::derive("one", PeerSecret);
    let password = Secret::derive("one", InitialPassword);
    let at_level_15 = |hello| Hello { cluster_level: Some(Level::FIFTEENTH), ..present(hello) };
    for (own, secret, other, is_admitted) in [
        (present(empty(1)), &password, present(empty(2)), false),
        (present(empty(1)), &password, present(member(2)), false),
        (present(member(1)), &password, member(2), false),
        (present(empty(1)), &password, at_level_15(member(2)), true),
        (present(empty(1)), &explicit, at_level_15(member(2)), false),
        (at_level_15(member(1)), &explicit, member(2), true),
    ] {
        let admitted = admits(&own, &Members::default(), Some(secret), &other, Evidence::Key);
        assert_eq!(admitted, is_admitted, "{own:?} about {other:?}");
    }
}

#[test]
fn only_a_broker_that_has_closed_vouches_and_only_for_members() {
    let connected = [BrokerId(2), BrokerId(9)];
    let mut open = Members::default();
    open.note(&present(member(9)));
    assert!(open.vouch_for(&connected).is_empty());

    let mut told = Members::default();
    for (broker, key) in closed().vouch_for(&connected) {
        told.insert(BrokerId(broker), key);
    }
    assert!(told.knows(&present(member(2))) && !told.knows(&present(member(9))));
}

#[test]
fn a_stranger_learns_nothing_but_a_former_member_learns_that_it_must_stop() {
    let own = Hello { endpoint: "a:1".to_owned(), ..present(member(1)) };
    let bare = Hello { broker: own.broker, directory: own.directory, key: own.key, ..Hello::default() };
    assert_eq!(own.for_stranger("theirs"), bare);
    assert_eq!(own.for_stranger("ours"), Hello { cluster_id: "ours".to_owned(), ..bare });

    let image = Image { removed_directories: [member(3).directory].into(), ..Image::default() };
    let admission = Admission { own: &own, roster: &Roster::default(), image: &image, connected_run: None };
    let unproved = Refusal::NoSecret { broker: BrokerId(3), refuser: own.broker };
    assert_eq!(admission.refuse_stranger(&member(3), unproved.clone()), Refusal::Removed(BrokerId(3)));
    assert_eq!(admission.refuse_stranger(&foreign(3), unproved.clone()), unproved);
}

#[test]
fn a_caller_without_the_secret_is_not_called_back() {
    let refusal = Refusal::OtherSecret { broker: BrokerId(4), refuser: BrokerId(1) };
    let mut callers = Callers::default();
    callers.note(&empty(1), &member(4), Some(refusal), Duration::ZERO);
    assert_eq!(callers.endpoints(Duration::ZERO).count(), 0);
    assert_eq!(callers.refused(Duration::ZERO).count(), 1);
}
