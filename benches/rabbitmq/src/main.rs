//! Measures mq and RabbitMQ by turns, with the same client. `../README.md` says how to run it, and what the figures are.

mod brokers;
mod loads;

use brokers::{Broker, RABBITMQ_SERVER};
use loads::Round;
use std::path::Path;
use std::process::ExitCode;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// How many rounds of each broker count. One before them warms it up.
const ROUNDS_COUNT: usize = 5;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let outcome = match Vec::from_iter(std::env::args_os().skip(1)).as_slice() {
        [mqd, dir] => measure(Path::new(mqd), Path::new(dir)).await,
        _ => Err("give the path of mqd, and a directory on a real disk for the brokers' data".into()),
    };
    outcome.inspect_err(|error| eprintln!("error: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn measure(mqd: &Path, dir: &Path) -> Result<()> {
    let mq = Broker::mq(mqd, dir).await?;
    let rabbitmq =
        if Path::new(RABBITMQ_SERVER).exists() { Some(Broker::rabbitmq(dir).await?) } else { None };
    if rabbitmq.is_none() {
        println!("RabbitMQ skipped: there is no {RABBITMQ_SERVER}; Debian's package rabbitmq-server has it");
    }
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for number in 0..=ROUNDS_COUNT {
        for (broker, rounds) in [(Some(&mq), &mut ours), (rabbitmq.as_ref(), &mut theirs)] {
            let Some(broker) = broker else { continue };
            let round = loads::round(broker, &format!("round-{number}")).await?;
            rounds.extend((number > 0).then_some(round));
        }
    }
    drop(rabbitmq);

    println!("{:<36}{:>28}{:>28}{:>15}", "median (least - most)", "mq", "RabbitMQ", "mq / RabbitMQ");
    let row = |what: &str, figure: fn(&Round) -> f64| {
        let ratios = Vec::from_iter(ours.iter().zip(&theirs).map(|(our, their)| figure(our) / figure(their)));
        let ratio = if ratios.is_empty() { "-".to_owned() } else { format!("{:.2}", median(ratios)) };
        let [our, their] = [&ours, &theirs].map(|rounds| spread(rounds.iter().map(figure).collect()));
        println!("{what:<36}{our:>28}{their:>28}{ratio:>15}");
    };
    row("publish to ack, messages a second", |round| round.messages_per_second);
    row("broker's CPU, µs a message", |round| round.broker_cpu_us);
    row("client's CPU, µs a message", |round| round.client_cpu_us);
    row("one message at a time, p50 in µs", |round| round.latency_us);
    println!("{:<36}{:>28.1}", "an exclusive queue, p50 in ms", loads::exclusive_queue(&mq).await?);
    println!("{:<36}{:>28.1}", "1,000 queues, in s", loads::many_queues(&mq).await?);
    Ok(())
}

fn spread(mut figures: Vec<f64>) -> String {
    figures.sort_by(f64::total_cmp);
    let (Some(&least), Some(&most)) = (figures.first(), figures.last()) else { return "-".to_owned() };
    let decimals = usize::from(least < 100.0);
    format!("{:.decimals$} ({least:.decimals$} - {most:.decimals$})", median(figures))
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}
