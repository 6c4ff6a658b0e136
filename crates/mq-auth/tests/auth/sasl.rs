//! SASL on the stored keys, with a SCRAM client that is written out here.

use crate::fixture::{Fixture, PASSWORD, client, is_a_second_ago};
use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use futures::future::{join, join_all};
use mq_auth::Session;
use mq_auth::sasl::{self, Scram, Step, Transport};
use ring::{digest, hmac, pbkdf2};
use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

const SHA_256: &str = "SCRAM-SHA-256";
const SHA_512: &str = "SCRAM-SHA-512";

async fn begin(fixture: &Fixture, transport: Transport, mechanism: &str, message: &[u8]) -> Step {
    sasl::begin(&fixture.authority, &client("10.0.0.1"), transport, mechanism, message).await
}

async fn challenge(fixture: &Fixture, mechanism: &str, user: &str) -> (String, Box<Scram>) {
    match begin(fixture, Transport::Plain, mechanism, format!("n,,n={user},r=abc").as_bytes()).await {
        Step::Challenge(challenge, scram) => (challenge, scram),
        Step::Done(session, _) => panic!("{session:?}"),
    }
}

async fn in_one_step(fixture: &Fixture, transport: Transport, mechanism: &str, message: &[u8]) -> Session {
    match begin(fixture, transport, mechanism, message).await {
        Step::Done(session, _) => session,
        Step::Challenge(challenge, _) => panic!("{challenge}"),
    }
}

/// The client's last message, and the one that it expects back. `before_nonce` is what it writes up to the nonce.
fn answer(
    mechanism: &str,
    (user, password): (&str, &str),
    challenge: &str,
    before_nonce: &str,
) -> (String, String) {
    let (derivation, mac) = match mechanism {
        SHA_256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
        _ => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
    };
    let sign =
        |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes()).as_ref().to_vec();
    let [nonce, salt, rounds] = Vec::from_iter(challenge.split(',').map(|part| &part[2..]))[..] else {
        panic!("{challenge}")
    };
    let mut salted = vec![0; mac.digest_algorithm().output_len()];
    pbkdf2::derive(
        derivation,
        rounds.parse().unwrap(),
        &BASE64.decode(salt).unwrap(),
        password.as_bytes(),
        &mut salted,
    );
    let signed = format!("n={user},r=abc,{challenge},{before_nonce}{nonce}");
    let client_key = sign(&salted, "Client Key");
    let signature = sign(digest::digest(mac.digest_algorithm(), &client_key).as_ref(), &signed);
    let proof = Vec::from_iter(client_key.iter().zip(signature).map(|(one, other)| one ^ other));
    let expected = format!("v={}", BASE64.encode(sign(&sign(&salted, "Server Key"), &signed)));
    (format!("{before_nonce}{nonce},p={}", BASE64.encode(proof)), expected)
}

#[tokio::test]
async fn both_hashes_log_in_and_prove_the_broker_also_for_an_old_librdkafka() {
    let mut fixture = Fixture::new().await;
    fixture.create("a,b=c", &[]).await;
    for (mechanism, before_nonce) in
        [(SHA_256, "c=biws,r="), (SHA_512, "c=biws,r="), (SHA_512, "c=biws,r=abc")]
    {
        let (challenge, scram) = challenge(&fixture, mechanism, "a=2Cb=3Dc").await;
        let (last, expected) = answer(mechanism, ("a=2Cb=3Dc", PASSWORD), &challenge, before_nonce);
        let (session, message) = scram.finish(&fixture.authority, last.as_bytes()).await;
        assert_eq!((session.user(), message), ("a,b=c", expected));
        assert_eq!(fixture.refusal(&session), None);
    }
}

#[tokio::test]
async fn a_wrong_replayed_or_altered_proof_gets_nothing_and_counts_as_a_guess() {
    let fixture = Fixture::new().await;
    let earlier = challenge(&fixture, SHA_512, "alice").await.0;
    let mut guessed_at = Instant::now();
    for attempt in 0..6 {
        let (challenge, scram) = challenge(&fixture, SHA_512, "alice").await;
        let (last, _) = match attempt {
            0 => answer(SHA_512, ("alice", "guess"), &challenge, "c=biws,r="),
            1 => answer(SHA_512, ("alice", PASSWORD), &earlier, "c=biws,r="),
            2 => answer(SHA_256, ("alice", PASSWORD), &challenge, "c=biws,r="),
            // The client has sent "y,,", and somebody on the way has changed that.
            3 => answer(SHA_512, ("alice", PASSWORD), &challenge, "c=eSws,r="),
            4 => ("c=biws,r=,p=".to_owned(), String::new()),
            _ => answer(SHA_512, ("alice", PASSWORD), &challenge, "c=biws,r="),
        };
        let earlier_guess_at = std::mem::replace(&mut guessed_at, Instant::now());
        let (session, message) = scram.finish(&fixture.authority, last.as_bytes()).await;
        if attempt == 5 && is_a_second_ago(earlier_guess_at) {
            break;
        }
        assert_eq!((session.user(), message.as_str()), ("anonymous", ""), "attempt {attempt}");
        assert_eq!(session.login_error().unwrap().starts_with("too many"), attempt == 5);
    }
}

async fn log_in_with(fixture: &Fixture, password: &str) -> Session {
    let (challenge, scram) = challenge(fixture, SHA_256, "alice").await;
    let (last, _) = answer(SHA_256, ("alice", password), &challenge, "c=biws,r=");
    scram.finish(&fixture.authority, last.as_bytes()).await.0
}

/// Gives alice a new password, so many days ago.
async fn rotated(days_count: i64) -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.set_password("alice", "a new password").await;
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let alice = Arc::make_mut(&mut fixture.access).users.get_mut("alice").unwrap();
    alice.password_changed_at_ms = now_ms - days_count * 86_400_000;
    fixture.authority.set_access(&fixture.access);
    fixture
}

#[tokio::test(start_paused = true)]
async fn after_a_password_change_stale_clients_delay_the_others_but_lock_nobody_out() {
    let (fixture, begun) = (rotated(29).await, tokio::time::Instant::now());
    let stale = join_all((0..50).map(|_| log_in_with(&fixture, PASSWORD)));
    let (stale, current) = join(stale, log_in_with(&fixture, "a new password")).await;
    assert!(stale.iter().all(|session| session.login_error() == Some("wrong user or password")));
    assert_eq!((current.user(), begun.elapsed().as_secs()), ("alice", 5));
}

#[tokio::test(start_paused = true)]
async fn after_a_password_change_a_flood_of_guesses_is_still_refused() {
    for (days_count, checked_count) in [(29, 81), (31, 5)] {
        let fixture = rotated(days_count).await;
        let guesses = join_all((0..100).map(|_| log_in_with(&fixture, "a guess"))).await;
        let checked =
            guesses.iter().filter(|session| !session.login_error().unwrap().starts_with("too many"));
        assert_eq!(checked.count(), checked_count, "after {days_count} days");
    }
}

#[tokio::test]
async fn a_password_that_was_changed_after_the_challenge_does_not_count() {
    let mut fixture = Fixture::new().await;
    let (challenge, scram) = challenge(&fixture, SHA_512, "alice").await;
    fixture.set_password("alice", "a new password").await;
    let (last, _) = answer(SHA_512, ("alice", PASSWORD), &challenge, "c=biws,r=");
    assert_eq!(scram.finish(&fixture.authority, last.as_bytes()).await.0.user(), "anonymous");
}

#[tokio::test]
async fn an_unknown_user_gets_the_same_salt_from_every_broker_and_as_much_work_as_a_real_one() {
    let (one, other) = (Fixture::new().await, Fixture::new().await);
    let salt_and_work = async |fixture, user| {
        challenge(fixture, SHA_256, user).await.0.split_once(",s=").unwrap().1.to_owned()
    };
    let (decoy, real) = (salt_and_work(&one, "nobody").await, salt_and_work(&one, "alice").await);
    assert_eq!(decoy, salt_and_work(&other, "nobody").await);
    assert_ne!(decoy, salt_and_work(&one, "somebody").await);
    assert_eq!(
        (decoy.len(), decoy.split_once(',').unwrap().1),
        (real.len(), real.split_once(',').unwrap().1)
    );
}

#[tokio::test]
async fn nobody_is_talked_down_from_scram_to_a_password_in_the_clear() {
    let fixture = Fixture::new().await;
    let plain = format!("\0alice\0{PASSWORD}");
    assert_eq!(Transport::Plain.mechanisms(), [SHA_512, SHA_256]);
    assert_eq!(in_one_step(&fixture, Transport::Tls(None), "PLAIN", plain.as_bytes()).await.user(), "alice");
    for mechanism in ["PLAIN", "OAUTHBEARER", "EXTERNAL", "SCRAM-SHA-1", "ANONYMOUS", ""] {
        let session = in_one_step(&fixture, Transport::Plain, mechanism, plain.as_bytes()).await;
        assert!(session.login_error().unwrap().contains("not offered"), "{mechanism}");
    }
}

#[tokio::test]
async fn half_oversized_and_overreaching_messages_are_refused() {
    let fixture = Fixture::new().await;
    let (oversized, as_admin) =
        (format!("n,,n=alice,r={}", "x".repeat(1 << 20)), format!("admin\0alice\0{PASSWORD}"));
    let basic = format!(
        "n,,\x01auth={}\x01\x01",
        String::from_utf8(crate::fixture::basic("alice", PASSWORD)).unwrap()
    );
    let scram = [
        "",
        "n,,",
        "n,,n=alice",
        "n,,n=alice,r=",
        "p=tls-unique,,n=alice,r=a",
        "n,a=admin,n=alice,r=a",
        &oversized,
    ];
    let others = [("PLAIN", "alice"), ("PLAIN", "\0alice"), ("PLAIN", &as_admin), ("OAUTHBEARER", &basic)];
    for (mechanism, message) in scram.map(|message| (SHA_256, message)).into_iter().chain(others) {
        let session = in_one_step(&fixture, Transport::Tls(None), mechanism, message.as_bytes()).await;
        assert_eq!(session.login_error(), Some("the SASL message is malformed"), "{message:.40}");
    }
    let bearer =
        in_one_step(&fixture, Transport::Tls(None), "OAUTHBEARER", b"n,,\x01auth=Bearer x\x01\x01").await;
    assert!(
        bearer.login_error().unwrap().contains("accepts no tokens"),
        "the token was taken out of the message"
    );
}
