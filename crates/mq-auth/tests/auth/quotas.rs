//! The pauses that quotas ask for.

#![expect(clippy::disallowed_methods, reason = "the tests stand in for the broker")]

use crate::fixture::Fixture;
use mq_auth::Meter;
use mq_model::access::{Change, Quota, SetQuota};
use std::time::Duration;

fn set(fixture: &mut Fixture, user: &str, bytes_in_per_second: Option<u64>) {
    let quota =
        bytes_in_per_second.map(|bytes_in_per_second| Quota { bytes_in_per_second, ..Quota::default() });
    fixture.change(&Change::SetQuota(SetQuota { user: user.to_owned(), quota }));
}

#[tokio::test]
async fn all_sessions_of_a_user_pause_for_what_is_over_one_second_of_its_quota() {
    let mut fixture = Fixture::new().await;
    set(&mut fixture, "", Some(1));
    set(&mut fixture, "admin", Some(1_000));
    let (one, other, admin) =
        (fixture.log_in("alice").await, fixture.log_in("alice").await, fixture.log_in("admin").await);
    let minutes =
        |session, meter, amount| fixture.authority.charge(session, meter, amount).as_secs().div_ceil(60);
    assert_eq!(minutes(&one, Meter::BytesIn, 1), 0);
    assert_eq!(minutes(&one, Meter::BytesIn, 600), 10);
    assert_eq!(minutes(&other, Meter::BytesIn, 600), 20);
    fixture.authority.refund(&one, Meter::BytesIn, 600);
    assert_eq!(minutes(&other, Meter::BytesIn, 0), 10);
    fixture.authority.refund(&one, Meter::BytesIn, 6_000);
    assert_eq!(minutes(&other, Meter::BytesIn, 600), 10, "a refund leaves no credit");
    assert_eq!(minutes(&one, Meter::BytesOut, 1 << 40), 0, "that has no limit");
    assert_eq!(minutes(&admin, Meter::BytesIn, 1_000), 0, "its own quota replaces the default one");
}

#[tokio::test]
async fn a_client_that_waits_goes_on_when_its_quota_is_lifted() {
    let mut fixture = Fixture::new().await;
    set(&mut fixture, "alice", Some(1));
    let alice = fixture.log_in("alice").await;
    fixture.authority.charge(&alice, Meter::BytesIn, usize::MAX);
    let mut waiting = std::pin::pin!(fixture.authority.wait_for_quota(&alice, Meter::BytesIn));
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut waiting).await.is_err());
    let lifted =
        fixture.access.changed(&Change::SetQuota(SetQuota { user: "alice".to_owned(), quota: None }));
    fixture.authority.set_access(&lifted.unwrap().into());
    tokio::time::timeout(Duration::from_secs(60), waiting).await.unwrap();
}

#[tokio::test]
async fn a_new_connection_waits_for_earlier_use_and_not_for_later() {
    let mut fixture = Fixture::new().await;
    set(&mut fixture, "alice", Some(1_000));
    let alice = fixture.log_in("alice").await;
    let began = std::time::Instant::now();
    fixture.authority.charge(&alice, Meter::BytesIn, 1_300);
    let waiting = fixture.authority.wait_for_earlier_use(&alice, Meter::BytesIn);
    let later = async { fixture.authority.charge(&alice, Meter::BytesIn, 1 << 40) };
    let both = async { tokio::join!(biased; waiting, later) };
    tokio::time::timeout(Duration::from_secs(60), both).await.unwrap();
    assert!(began.elapsed() >= Duration::from_millis(299), "{:?}", began.elapsed());
}
