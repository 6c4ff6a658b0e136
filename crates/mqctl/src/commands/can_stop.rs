//! `mqctl cluster can-stop`: whether every quorum of a broker goes on without it.

use std::time::Duration;

use tokio::time::Instant;

use super::cluster_change::chosen_id;
use crate::{
    cli::cluster::BrokerChoice, exit::Exit, json::StopCheck, output::counted, session::Session, table::Table,
};

/// The pause between two checks of `--wait`. Each asks all brokers about all quorums of the one that is to stop.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// Exits with 0 if the broker can stop, else with 10. A failed call ends the wait: a service manager also runs this
/// after the broker has crashed, and must not be kept from starting it again.
pub(super) async fn run(
    session: &Session,
    broker: BrokerChoice,
    delay: Option<Duration>,
    wait: Option<Duration>,
) -> anyhow::Result<Exit> {
    tokio::time::sleep(delay.unwrap_or_default()).await;
    let (began, broker_id) = (Instant::now(), chosen_id(session, broker).await?);
    let mut last_said = String::new();
    loop {
        let check = StopCheck::new(broker_id, session.call(session.client.check_stop(broker_id)).await?);
        let time_left = wait.unwrap_or_default().saturating_sub(began.elapsed());
        let Some(first) = check.blocking.first().filter(|_| !time_left.is_zero()) else {
            if session.output.is_json() || !(session.quiet && check.can_stop) {
                session.output.print(&check, |_| text(&check))?;
            }
            return Ok(if check.can_stop { Exit::Ok } else { Exit::Unhealthy });
        };
        let count = counted(check.blocking_count, "quorum");
        let waiting = format!("waiting for {count}; {}: {}", first.subject, first.reason);
        if waiting != last_said {
            session.say(&waiting);
            last_said = waiting;
        }
        tokio::time::sleep(CHECK_PAUSE.min(time_left)).await;
    }
}

fn text(check: &StopCheck) -> String {
    let id = check.broker_id;
    let (verdict, named, count) = match (check.can_stop, check.without_redundancy_count) {
        (true, 0) => return format!("broker {id} can stop"),
        (true, count) => {
            let quorums = counted(count, "quorum");
            let verdict = format!("broker {id} can stop, but {quorums} without redundancy will stop with it");
            (verdict, &check.without_redundancy, count)
        }
        (false, _) => {
            let quorums = counted(check.blocking_count, "quorum");
            let verdict =
                format!("broker {id} cannot stop: {quorums} may have no majority in sync without it");
            (verdict, &check.blocking, check.blocking_count)
        }
    };
    let table = Table::of(named).column("QUORUM", |it| &it.subject).column("REASON", |it| &it.reason);
    let more = match i64::from(count) - named.len() as i64 {
        more @ 1.. => format!("\nand {more} more"),
        _ => String::new(),
    };
    format!("{verdict}\n{}{more}", table.wrap_last_column().text())
}
