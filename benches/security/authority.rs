//! `mq-auth` by itself: the check of a permission, and whether the time of a failed login tells which users exist.

use crate::PASSWORD;
use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_auth::{Authority, Credentials, Password, Permission, Session};
use mq_benches::bench::Run;
use mq_benches::report::{Entry, Row, Target};
use mq_model::access::{Access, Change, CreateUser, Mode, Operation, Resource, ResourceType, Rule, Rules};
use std::hint::black_box;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

const USERS: usize = 100;
const RULES_PER_USER: usize = 100;
const CHECKS_PER_ROUND: usize = 2_000_000;
const CHECK_NS_MAX: f64 = 200.0;
const LOGINS_PER_ROUND: u32 = 100;

pub(crate) fn measure(run: &Run) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    tokio::runtime::Runtime::new()?.block_on(async {
        if run.arguments.wants("check") {
            entries.push(checks(run, &authority().await?).await?);
        }
        if run.arguments.wants("a failed login") {
            entries.push(failed_logins(run, &authority().await?).await);
        }
        Ok(entries)
    })
}

/// An authority that enforces 10,000 rules. Every second rule is for a prefix, and every tenth one denies.
async fn authority() -> Result<Authority> {
    let (authority, mut access) = (Authority::new(mq_auth::Options::default())?, Access::default());
    let password = Some(authority.derive_keys(Password::new(PASSWORD.to_owned())?).await);
    for number in 0..=USERS {
        let (name, roles) =
            (format!("user-{number}"), Vec::from_iter((number == 0).then(|| "admin".to_owned())));
        let rules = Vec::from_iter((0..RULES_PER_USER).map(|index| Rule {
            subject: name.clone(),
            resource: Resource {
                kind: ResourceType::Topic.into(),
                name: topic(index),
                is_prefix: index % 2 == 0,
            },
            operation: Operation::Write.into(),
            deny: index % 10 == 0,
            ..Rule::default()
        }));
        let user = CreateUser {
            name,
            password: password.clone(),
            roles,
            decoy_seed: vec![7; 32],
            initial_mode: None,
        };
        access = access.changed(&Change::CreateUser(user.into()))?;
        if number > 0 {
            access = access.changed(&Change::AddRules(Rules { rules }))?;
        }
    }
    authority.set_access(&Arc::new(access.changed(&Change::SetMode(Mode::Enforce.into()))?));
    Ok(authority)
}

fn topic(index: usize) -> String {
    format!("shop.orders.{index:03}.events")
}

async fn log_in(authority: &Authority, client: u32, login: &str) -> Session {
    let session = Session::anonymous((Ipv4Addr::from_bits(client), 9).into(), "bench");
    let header = format!("Basic {}", BASE64_STANDARD.encode(login));
    authority.log_in(&session, Credentials::from_authorization(header.as_bytes())).await
}

async fn checks(run: &Run, authority: &Authority) -> Result<Entry> {
    let session = log_in(authority, 1, &format!("user-1:{PASSWORD}")).await;
    let topics = Vec::from_iter((0..RULES_PER_USER).filter(|index| index % 10 != 0).map(topic));
    let mut times_ns = Vec::new();
    for _ in 0..run.arguments.rounds() {
        let began = Instant::now();
        for topic in topics.iter().cycle().take(CHECKS_PER_ROUND) {
            let checked =
                authority.authorize(black_box(&session), Permission::topic(Operation::Write, topic));
            ensure!(checked.is_ok(), "{checked:?}");
        }
        times_ns.push(began.elapsed().as_secs_f64() * 1e9 / CHECKS_PER_ROUND as f64);
    }
    let row = Row::new("among 10,000 rules", "ns", times_ns).with_target(Target::ValueAtMost(CHECK_NS_MAX));
    Ok(Entry { rows: vec![row], ..Entry::new("check") })
}

async fn failed_logins(run: &Run, authority: &Authority) -> Entry {
    let (mut unknown, mut known) = (Vec::new(), Vec::new());
    // Each attempt comes from another address, so that none has to wait.
    for client in 0..run.arguments.rounds() * LOGINS_PER_ROUND {
        for (times_us, login) in [(&mut unknown, "user-x:guess"), (&mut known, "user-1:guess")] {
            let began = Instant::now();
            black_box(log_in(authority, client, login).await);
            times_us.push(began.elapsed().as_secs_f64() * 1e6);
        }
    }
    let known = Row::new("of a user who exists", "µs", known).with_ratio_to(&unknown);
    Entry {
        rows: vec![Row::new("of an unknown user", "µs", unknown), known], ..Entry::new("a failed login")
    }
}
