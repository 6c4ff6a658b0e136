//! Tickets, and passwords that are remembered: both end with the password.

use crate::fixture::{Fixture, PASSWORD, client};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use mq_auth::{Credentials, Session, Ticket};
use mq_types::ErrorReason::SessionExpired;
use std::time::UNIX_EPOCH;

async fn ticket(fixture: &Fixture, hours_ago: i64) -> String {
    let now_ms = UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64;
    let session = fixture.log_in("alice").await;
    Ticket::create(&fixture.authority, &session, now_ms - hours_ago * 3_600_000)
        .expect("it has a password")
        .text
}

async fn show(fixture: &Fixture, ticket: &str) -> Session {
    let credentials = Credentials::from_authorization(format!("Bearer {ticket}").as_bytes());
    fixture.authority.log_in(&client("10.0.0.9"), credentials).await
}

#[tokio::test]
async fn any_broker_of_the_cluster_takes_a_ticket_for_eight_hours_and_none_renews_it() {
    let (fixture, other) = (Fixture::new().await, Fixture::new().await);
    let valid = ticket(&fixture, 7).await;
    assert_eq!(show(&other, &valid).await.user(), "anonymous", "the same password in another cluster");
    other.authority.set_access(&fixture.access);
    let session = show(&other, &valid).await;
    assert_eq!((session.user(), session.method(), other.refusal(&session)), ("alice", Some("ticket"), None));
    assert!(Ticket::create(&other.authority, &session, 0).is_err());
    let expired = show(&fixture, &ticket(&fixture, 8).await).await;
    assert_eq!(expired.login_error(), Some("the ticket has expired; log in again"));
}

#[tokio::test]
async fn a_ticket_with_any_part_changed_is_refused() {
    let fixture = Fixture::new().await;
    let valid = ticket(&fixture, 0).await;
    for (index, part) in
        [(1, BASE64_URL_SAFE_NO_PAD.encode("admin")), (2, i64::MAX.to_string()), (3, String::new())]
    {
        let mut parts = Vec::from_iter(valid.split('.'));
        parts[index] = &part;
        assert_eq!(show(&fixture, &parts.join(".")).await.user(), "anonymous", "{index}");
    }
}

#[tokio::test]
async fn a_new_password_ends_tickets_and_the_remembered_password_at_once() {
    let mut fixture = Fixture::new().await;
    let old = ticket(&fixture, 0).await;
    let (by_ticket, by_password) = (show(&fixture, &old).await, fixture.log_in("alice").await);
    fixture.set_password("alice", "a new password").await;
    assert_eq!(fixture.refusal(&by_ticket), Some(SessionExpired));
    assert!(Ticket::create(&fixture.authority, &by_password, 0).is_err());
    assert_eq!(show(&fixture, &old).await.user(), "anonymous");
    assert_eq!(fixture.log_in_from("10.0.0.1", "alice", PASSWORD).await.user(), "anonymous");
}
