//! `mqctl cluster`: the cluster's brokers and its health.

use std::{
    io::{self, Write},
    time::Duration,
};

use anyhow::Context;
use comfy_table::Color;
use jiff::Timestamp;
use mq_client::v1::ListPartitionsRequest;
use mq_types::{FindingCode, printable::printable};

use crate::{
    exit::Exit,
    json,
    output::{NOT_PRINTED, stdout_closed},
    session::Session,
    starting::{LOCAL_HINT, waiting_broker},
    table::{Cell, Table, coloured, or_dash},
};

/// How often `health -w` checks.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// `cluster info`: prints the cluster and its brokers.
pub(super) async fn info(session: &Session) -> anyhow::Result<()> {
    let cluster = describe(session).await?;
    if !session.output.is_json() {
        let json::Cluster { cluster_id, metadata_revision, level, features, .. } = &cluster;
        let features = if features.is_empty() { "none".to_owned() } else { features.join(", ") };
        let (cluster_id, features) = (printable(cluster_id), printable(&features));
        let controller =
            cluster.controller_leader_id.map_or("no leader".to_owned(), |id| format!("broker {id}"));
        let head = format!(
            "cluster     {cluster_id}\ncontroller  {controller}\nlevel       {level}\n\
             revision    {metadata_revision}\nfeatures    {features}\n"
        );
        writeln!(io::stdout(), "{head}").context(NOT_PRINTED)?;
    }
    session.output.print(&cluster, |wide| broker_table(&cluster.brokers, wide))
}

/// `cluster brokers`: prints the brokers alone.
pub(super) async fn brokers(session: &Session) -> anyhow::Result<()> {
    let brokers = describe(session).await?.brokers;
    session.output.print(&brokers, |wide| broker_table(&brokers, wide))
}

async fn describe(session: &Session) -> anyhow::Result<json::Cluster> {
    let cluster = session.wait_for(session.client.describe_cluster(&[])).await?;
    let partitions =
        session.wait_for(session.client.list_partitions(ListPartitionsRequest::default())).await?;
    Ok(json::Cluster::new(cluster, &partitions))
}

/// `cluster health`: prints everything that is wrong, once or until ctrl-C.
pub(super) async fn health(session: &Session, watch: bool) -> anyhow::Result<Exit> {
    let mut health = check(session).await?;
    print_health(session, &health)?;
    if watch {
        tokio::select! {
            failed = watch_health(session, &mut health) => failed?,
            pressed = tokio::signal::ctrl_c() => pressed?,
            () = stdout_closed() => {}
        }
    }
    Ok(if health.healthy { Exit::Ok } else { Exit::Unhealthy })
}

/// Prints the health whenever it changes. Returns only when printing fails.
async fn watch_health(session: &Session, health: &mut json::Health) -> anyhow::Result<()> {
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let now = check(session).await.unwrap_or_else(|error| no_answer(&error));
        if now != *health {
            *health = now;
            session.say("");
            session.say(&format!("{:.0}", Timestamp::now()));
            print_health(session, health)?;
        }
    }
}

pub(super) async fn check(session: &Session) -> anyhow::Result<json::Health> {
    tokio::select! {
        biased;
        health = session.wait_for(session.client.check_health()) => Ok(health?.into()),
        (endpoint, said) = waiting_broker(&session.client) => {
            Ok(one_error(FindingCode::BrokerStarting, endpoint, format!("{said}; {LOCAL_HINT}")))
        }
    }
}

/// The health to show when no broker answers. Watching continues: an outage is what people watch for.
fn no_answer(error: &anyhow::Error) -> json::Health {
    one_error(FindingCode::NoAnswer, "cluster".to_owned(), error.to_string())
}

fn one_error(code: FindingCode, subject: String, message: String) -> json::Health {
    let finding =
        json::Finding { severity: "error", code: code.name().to_owned(), subject, message, since_ms: None };
    json::Health { healthy: false, findings: vec![finding] }
}

fn print_health(session: &Session, health: &json::Health) -> anyhow::Result<()> {
    let verdict = match health.healthy {
        true if health.findings.iter().any(|finding| finding.severity == "warning") => {
            "healthy, with warnings"
        }
        true => "healthy",
        false => "not healthy",
    };
    session.output.print(health, |_| match health.findings.is_empty() {
        true => verdict.to_owned(),
        false => format!("{verdict}\n{}", findings_text(&health.findings)),
    })
}

/// A table with one row per finding. On a terminal the messages are wrapped.
pub(super) fn findings_text(findings: &[json::Finding]) -> String {
    let now_ms = Timestamp::now().as_millisecond();
    let colour = |severity| if severity == "error" { Color::Red } else { Color::Yellow };
    Table::of(findings)
        .column("SEVERITY", |finding| coloured(finding.severity, colour(finding.severity)))
        .column("SUBJECT", |finding| &finding.subject)
        .column("CODE", |finding| &finding.code)
        .column("FOR", |finding| or_dash(finding.since_ms.map(|since_ms| age_text(now_ms - since_ms))))
        .column("MESSAGE", |finding| &finding.message)
        .wrap_last_column()
        .text()
}

/// An age as one word. It is 0 if the broker's clock is ahead of this machine's by more than the age.
pub(super) fn age_text(age_ms: i64) -> String {
    match age_ms.max(0) / 1_000 {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds => format!("{}h", seconds / 3_600),
    }
}

fn broker_table(brokers: &[json::Broker], wide: bool) -> String {
    Table::of(brokers)
        .column("BROKER", |broker| broker.broker_id)
        .column("STATE", state_cell)
        .column("ENDPOINT", |broker| &broker.grpc_endpoint)
        .column("LEADS", |broker| broker.leader_count)
        .column("REPLICAS", |broker| broker.replica_count)
        .column_if(wide, "CONTROLLER", |broker| if broker.controller_voter { "voter" } else { "learner" })
        .column_if(wide, "LEVELS", |broker| format!("{}-{}", broker.oldest_level, broker.newest_level))
        .column_if(wide, "VERSION", |broker| &broker.version)
        .column_if(wide, "RACK", |broker| &broker.rack)
        .text()
}

fn state_cell(broker: &json::Broker) -> Cell {
    let drain = match (broker.drain, broker.replica_count) {
        (None, _) => "",
        (Some("leaders"), _) => ",leaders-drained",
        (Some(_), 0) => ",drained",
        (Some(_), _) => ",draining",
    };
    let state = format!("{}{drain}", broker.state);
    coloured(&state, if state == "up" { Color::Green } else { Color::Yellow })
}
