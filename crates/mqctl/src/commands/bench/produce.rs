//! `mqctl bench produce`: measures how fast records are acknowledged, and how long each waits for its ack.

use std::time::Duration;

use super::{
    create_topic,
    load::{Load, Senders},
    progress::ShownCount,
    report::{self, BenchSetup},
    run_until_done,
    tally::Tally,
};
use crate::{cli::bench::BenchProduce, exit::Exit, session::Session};

/// How long a batch waits for more records by default, as in the client library.
const LINGER: Duration = Duration::from_millis(5);

pub(super) async fn run(session: &Session, args: BenchProduce) -> anyhow::Result<Exit> {
    create_topic(session, &args.load).await?;
    let linger = if args.outstanding.is_some() { Duration::ZERO } else { LINGER };
    let (tally, stop) = (Tally::new(), tokio_util::sync::CancellationToken::new());
    let setup = BenchSetup {
        bench: "produce",
        topic: args.load.topic.clone(),
        connections: args.connections,
        record_size_bytes: Some(args.load.record_size),
        rate: args.rate,
    };
    let duration = args.load.duration();
    let load = Load {
        run: rand::random(),
        connections: args.connections,
        rate: args.rate,
        outstanding: args.outstanding,
        linger: args.linger.unwrap_or(linger),
        window_bytes: args.window,
        backlog: None,
        args: args.load,
        tally: tally.clone(),
        stop: stop.clone(),
    };
    let senders = Senders::open(session, load).await?;
    let interrupted =
        run_until_done(session, &tally, ShownCount::Acknowledged, &stop, duration, senders.run()).await?;
    report::print(session, &tally, &setup, interrupted)
}
