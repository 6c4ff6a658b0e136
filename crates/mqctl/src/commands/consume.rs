//! `mqctl consume`: prints the records of one or more topics, up to an end or until ctrl-C.

mod destination;
mod exec;
mod held_back;
mod member;
mod offsets;
pub(super) mod printer;
mod process;
mod worker;

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use anyhow::Context;
use mq_client::{
    ClientError, ReaderOptions,
    v1::{FetchedPartition, HealthFinding, PartitionOffsetSpec, Topic},
};
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) use self::offsets::{at_offset, offsets};
use self::{destination::Destination, exec::Executor, offsets::offsets_clamped, printer::Printer};
use crate::{
    cli::{Consume, Globals},
    exit::{Exit, usage},
    offset_range::OffsetBound,
    output::{NOT_PRINTED, Output, print_message, stdout_closed},
    session::Session,
};

/// How often a waiting `consume` checks that a broker can still be reached.
const BROKER_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The exit code after a second ctrl-C: 128 + SIGINT, as shells report it.
const INTERRUPTED_EXIT_CODE: i32 = 130;
/// 128 + SIGTERM, as shells report it.
const TERMINATED_EXIT_CODE: i32 = 143;
/// How long the last commit or ack may take after SIGTERM.
const TERMINATE_PATIENCE: Duration = Duration::from_secs(5);

/// The handling of a record before a member commits it or a worker acknowledges it.
enum Handler {
    Print(Destination),
    Exec(Executor),
}

impl Handler {
    fn of(args: &Consume) -> anyhow::Result<Handler> {
        match &args.exec {
            Some(line) => Executor::new(line, args).map(Handler::Exec),
            None => Destination::of_stdout(args).map(Handler::Print),
        }
    }
}

/// Prints records until the range ends, the count is reached, or ctrl-C.
pub(super) async fn run(globals: &Globals, output: Output, args: Consume) -> anyhow::Result<Exit> {
    if args.follow && args.offset.to.is_some() {
        return Err(usage("--follow cannot be combined with a range FROM:TO: leave one of them out"));
    }
    let mut printer = Printer::new(&args.format, output, args.count)?;
    if let Some(group) = &args.member.group {
        let options = member::options(&args)?;
        let handler = Handler::of(&args)?;
        let session = Session::open(globals, output).await?;
        return tokio::select! {
            exit = member::run(&session, group, &args, options, &mut printer, handler) => exit,
            never = held_back::report(&session, &args.topics, &[]) => match never {},
        };
    }
    if let Some(group) = &args.queue {
        let handler = Handler::of(&args)?;
        let session = Session::open(globals, output).await?;
        return tokio::select! {
            exit = worker::run(&session, group, &args, &mut printer, handler) => exit,
            never = held_back::report(&session, &args.topics, &[]) => match never {},
        };
    }
    let session = Session::open(globals, output).await?;
    let mut plan = ReadPlan::default();
    for topic in &args.topics {
        plan.add(&session, topic, &args).await?;
    }
    tokio::spawn(exit_at_second_ctrl_c("mqctl: interrupted while blocked on writing the output"));
    // Following ends with ctrl-C, which is a success. A range or a count has an end of its own; ctrl-C before that is a
    // failure.
    let has_end = args.offset.to.is_some() || args.count.is_some();
    let reading = read(&session, plan, &mut printer);
    let interrupted = tokio::select! {
        read = reading => read.map(|()| false)?,
        pressed = tokio::signal::ctrl_c() => pressed.map(|()| true)?,
        () = stdout_closed() => return Ok(Exit::Ok),
        never = report_lost_broker(&session) => match never {},
        never = held_back::report(&session, &args.topics, &args.partitions), if args.offset.to.is_none() => match never {},
    };
    printer.flush().context(NOT_PRINTED)?;
    if interrupted && has_end {
        session.say("interrupted before the end");
        return Ok(Exit::Error);
    }
    Ok(Exit::Ok)
}

/// Returns the exit code when a member or a worker is to stop: at ctrl-C, at SIGTERM, or when stdout is closed. Reports
/// outages until then. `not_closed` is printed if the program must end before it has closed its consumer.
async fn until_stopped(session: &Session, has_count: bool, not_closed: &'static str) -> anyhow::Result<Exit> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::spawn(exit_at_second_ctrl_c(not_closed));
    tokio::spawn(exit_if_stuck(signal(SignalKind::terminate())?, not_closed));
    tokio::select! {
        biased;
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        () = stdout_closed() => return Ok(Exit::Ok),
        never = report_lost_broker(session) => match never {},
    }
    if !has_count {
        return Ok(Exit::Ok);
    }
    session.say("interrupted before the end");
    Ok(Exit::Error)
}

/// Lets SIGTERM end the program even while nobody reads stdout, or no broker answers.
async fn exit_if_stuck(mut terminate: Signal, message: &str) {
    if terminate.recv().await.is_some() {
        tokio::time::sleep(TERMINATE_PATIENCE).await;
        print_message(message);
        std::process::exit(TERMINATED_EXIT_CODE);
    }
}

/// Exits at the second ctrl-C. While nobody reads stdout, printing blocks, and so does the task that handles the first
/// ctrl-C.
async fn exit_at_second_ctrl_c(message: &str) {
    for _ in 0..2 {
        if tokio::signal::ctrl_c().await.is_err() {
            return;
        }
    }
    print_message(message);
    std::process::exit(INTERRUPTED_EXIT_CODE);
}

/// The partitions to read, with the offset at which each starts and the offset before which it stops (`None`: never).
#[derive(Default)]
struct ReadPlan {
    starts: Vec<PartitionOffsetSpec>,
    stops: BTreeMap<(String, i32), Option<i64>>,
    /// Topics read as a whole and without an end. Partitions added to them later are read too.
    followed: Vec<Topic>,
    /// The transactions at which the range ends early.
    held_back: Vec<HealthFinding>,
}

impl ReadPlan {
    async fn add(&mut self, session: &Session, name: &str, args: &Consume) -> anyhow::Result<()> {
        let topic = session.topic(name).await?;
        let partitions: Vec<i32> = match args.partitions.is_empty() {
            true => (0..topic.partition_count).collect(),
            false => args.partitions.clone(),
        };
        // A single partition is read from exactly the given offset. If that does not exist, the broker refuses, and its
        // message names the offsets that do. Across several partitions few offsets exist everywhere, so there the
        // nearest is taken.
        let first_offsets = match (args.topics.len(), partitions.len()) {
            (1, 1) => offsets(session, name, &partitions, args.offset.from).await?,
            _ => offsets_clamped(session, name, &partitions, args.offset.from).await?,
        };
        // A range never waits for new records: it stops at the present end at the latest.
        let range = match args.offset.to {
            None => None,
            Some(to) => Some((
                offsets(session, name, &partitions, to).await?,
                offsets(session, name, &partitions, OffsetBound::End).await?,
            )),
        };
        if let Some((stop_offsets, ends)) = &range {
            let is_short = |i: &usize| match args.offset.to {
                Some(OffsetBound::Offset(to)) => to > ends[*i],
                _ => stop_offsets[*i] >= ends[*i],
            };
            let short = (0..partitions.len()).filter(is_short).map(|i| partitions[i]).collect();
            self.held_back.extend(held_back::ending_range(session, name, short).await);
        }
        for (i, (partition, from)) in partitions.into_iter().zip(first_offsets).enumerate() {
            let stop = range.as_ref().map(|(stop_offsets, ends)| stop_offsets[i].min(ends[i]));
            // A partition with nothing in the range is skipped. A range that begins beyond the end is kept, so that the
            // broker refuses it: it is probably a mistake.
            let is_beyond = range.as_ref().is_some_and(|(_, ends)| from > ends[i])
                && from > session.wait_for(session.client.high_watermarks_of(name, &[partition])).await?[0];
            if stop.is_some_and(|stop| from >= stop) && !is_beyond {
                continue;
            }
            self.starts.push(at_offset(name, &topic.topic_id, partition, from));
            self.stops.insert((name.to_owned(), partition), stop);
        }
        if args.partitions.is_empty() && args.offset.to.is_none() {
            self.followed.push(topic);
        }
        Ok(())
    }
}

/// Prints a message when no broker can be reached, and another when one answers again. Without it, an outage would look
/// like a topic without new records.
async fn report_lost_broker(session: &Session) -> Infallible {
    let mut is_lost = false;
    loop {
        tokio::time::sleep(BROKER_CHECK_INTERVAL).await;
        match session.client.describe_cluster(&[]).await {
            Err(error @ ClientError::Unreachable { .. }) if !is_lost => {
                session.say(&format!("{error} Trying again."));
                is_lost = true;
            }
            Ok(_) if is_lost => {
                session.say(&format!("{} answers again", session.client.endpoint()));
                is_lost = false;
            }
            _ => {}
        }
    }
}

async fn read(session: &Session, plan: ReadPlan, printer: &mut Printer) -> anyhow::Result<()> {
    let ReadPlan { starts, mut stops, followed, held_back } = plan;
    let say_why_short = || held_back.iter().for_each(|finding| held_back::say(session, finding));
    if starts.is_empty() {
        say_why_short();
        return Ok(());
    }
    let mut reader = session.wait_for(session.client.reader(starts, ReaderOptions::default())).await?;
    for topic in &followed {
        reader.follow(topic);
    }
    while !stops.is_empty() {
        let fetched = match reader.next().await {
            Ok(fetched) => fetched,
            Err(error) => {
                printer.flush().context(NOT_PRINTED)?; // the records before the error are good
                return Err(error.into());
            }
        };
        let FetchedPartition { topic_partition, records, next_offset, .. } = fetched;
        let named = topic_partition.unwrap_or_default();
        let key = (named.topic.clone(), named.partition);
        let stop = stops.get(&key).copied().flatten(); // None for partitions added later
        let selected = printer.select(&records, stop);
        if printer.print(session, &named, selected).await?.is_break() {
            return Ok(());
        }
        if stop.is_some_and(|stop| next_offset >= stop) {
            reader.remove(&named.topic, named.partition);
            stops.remove(&key);
        }
        // Printing never awaits. Without this yield, ctrl-C would be handled only when no records are ready.
        tokio::task::yield_now().await;
    }
    printer.flush().context(NOT_PRINTED)?;
    say_why_short();
    Ok(())
}
