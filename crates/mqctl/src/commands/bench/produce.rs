//! `mqctl bench produce`: measures how fast records are acknowledged, and how long each waits for its ack.

use std::{sync::Arc, time::Duration};

use super::{
    create_topic,
    load::{Load, Senders},
    progress::ShownCount,
    report, run_until_done,
};
use crate::{cli::bench::BenchProduce, exit::Exit, session::Session};

/// How long a batch waits for more records by default, as in the client library.
const LINGER: Duration = Duration::from_millis(5);

pub(super) async fn run(session: &Session, args: BenchProduce) -> anyhow::Result<Exit> {
    create_topic(session, &args.load).await?;
    let linger = if args.outstanding.is_some() { Duration::ZERO } else { LINGER };
    let load = Arc::new(Load {
        connections: args.connections,
        rate: args.rate,
        outstanding: args.outstanding,
        linger: args.linger.unwrap_or(linger),
        window_bytes: args.window,
        ..Load::new(args.load)
    });
    let work = Senders::open(session, &load).await?.run();
    let (shown, duration) = (ShownCount::Acknowledged, load.args.duration());
    let interrupted = run_until_done(session, &load.tally, shown, &load.stop, duration, work).await?;
    report::print(session, &load.tally, &load.setup("produce"), interrupted)
}
