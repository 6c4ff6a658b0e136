//! `mqctl cluster can-stop`: whether every quorum of a broker goes on without it.

use std::time::Duration;

use tokio::{sync::OnceCell, time::Instant};

use super::cluster_change::chosen_id;
use crate::{
    cli::cluster::BrokerChoice, exit::Exit, json::StopCheck, output::counted, session::Session, table::Table,
};

/// The pause between two checks of `--wait`. Each asks all brokers about all quorums of the one that is to stop.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// Exits with 0 if the broker can stop, else with 10. Without `hold_host`, a failed call ends the wait: a service manager
/// also runs this after the broker has crashed, and must not be kept from starting it again.
///
/// `hold_host` is a name of the brokers that are meant to keep running. When all brokers are told to stop, the last two
/// would wait for each other forever; that name then no longer resolves, and the wait runs out.
pub(super) async fn run(
    session: &Session,
    broker: BrokerChoice,
    delay: Option<Duration>,
    wait: Option<Duration>,
    hold_host: Option<&str>,
) -> anyhow::Result<Exit> {
    tokio::time::sleep(delay.unwrap_or_default()).await;
    let (mut began, mut last_said) = (Instant::now(), String::new());
    let broker_id = OnceCell::new();
    loop {
        let checked = check(session, broker, &broker_id).await;
        if let Ok(check) = &checked
            && is_held(check, hold_host).await
        {
            began = Instant::now();
        }

        let time_left = wait.unwrap_or_default().saturating_sub(began.elapsed());
        let waiting = match checked {
            Ok(check) if check.can_stop || time_left.is_zero() => return report(session, &check),
            Ok(check) => awaited(&check),
            Err(error) if hold_host.is_none() || time_left.is_zero() => return Err(error),
            Err(error) => format!("waiting for a check to succeed; {error}"),
        };
        if waiting != last_said {
            session.say(&waiting);
            last_said = waiting;
        }
        tokio::time::sleep(CHECK_PAUSE.min(time_left)).await;
    }
}

/// Finding the id of `--self` takes a call, whose failure counts as that of a check.
async fn check(session: &Session, broker: BrokerChoice, id: &OnceCell<i32>) -> anyhow::Result<StopCheck> {
    let id = *id.get_or_try_init(|| chosen_id(session, broker)).await?;
    Ok(StopCheck::new(id, session.call(session.client.check_stop(id)).await?))
}

/// Whether the stop would end a quorum that works now, and whose other brokers are meant to keep running.
async fn is_held(check: &StopCheck, hold_host: Option<&str>) -> bool {
    let Some(host) = hold_host else { return false };
    check.blocking_count > check.leaderless_count && tokio::net::lookup_host((host, 0)).await.is_ok()
}

fn awaited(check: &StopCheck) -> String {
    let first = check.blocking.first().map(|first| format!("; {}: {}", first.subject, first.reason));
    format!("waiting for {}{}", counted(check.blocking_count, "quorum"), first.unwrap_or_default())
}

fn report(session: &Session, check: &StopCheck) -> anyhow::Result<Exit> {
    if session.output.is_json() || !(session.quiet && check.can_stop) {
        session.output.print(check, |_| text(check))?;
    }
    Ok(if check.can_stop { Exit::Ok } else { Exit::Unhealthy })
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
