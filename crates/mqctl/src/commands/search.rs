//! `mqctl search`: prints the records that the broker has found, and how far it has come.

use std::time::{Duration, Instant, SystemTime};

use mq_client::v1::{SearchRequest, SearchResponse, TopicPartition};

use super::{change::size, consume::printer::Printer};
use crate::{
    cli::{Globals, search::Search},
    exit::{Exit, usage},
    output::{Output, Spinner, print_message, stdout_closed},
    session::Session,
};

/// How often progress is printed where stderr is no terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Progress {
    match_count: usize,
    total_offsets: i64,
    latest: SearchResponse,
}

pub(super) async fn run(globals: &Globals, output: Output, args: Search) -> anyhow::Result<Exit> {
    let range = args
        .offset
        .search(SystemTime::now())
        .ok_or_else(|| usage("-o: only FROM can count back from the end"))?;
    let request = SearchRequest {
        topic: args.topic,
        partitions: args.partitions,
        filter: args.filter.join(" "),
        backward: args.backward,
        follow: args.follow,
        max_matches: args.count.unwrap_or(0),
        skip_deleted: true,
        ..range
    };
    let printer = Printer::new(&args.format, output, None)?;
    let (session, mut progress) = (Session::open(globals, output).await?, Progress::default());
    let is_interrupted = tokio::select! {
        searched = search(&session, request, printer, &mut progress, !globals.quiet) => searched.map(|()| false)?,
        pressed = tokio::signal::ctrl_c() => pressed.map(|()| !args.follow)?,
        () = stdout_closed() => return Ok(Exit::Ok),
    };
    session.say(&format!("{}{}", if is_interrupted { "interrupted: " } else { "" }, progress.text()));
    Ok(if is_interrupted { Exit::Error } else { Exit::Ok })
}

async fn search(
    session: &Session,
    request: SearchRequest,
    mut printer: Printer,
    progress: &mut Progress,
    shows_progress: bool,
) -> anyhow::Result<()> {
    let (topic, mut spinner, mut said_at) = (request.topic.clone(), None, Instant::now());
    let mut responses = session.call(session.client.search(request)).await?;
    while let Some(response) = responses.next().await? {
        if let count @ 1.. = response.skipped_offsets - progress.latest.skipped_offsets {
            spinner = None;
            print_message(&format!("mqctl: {count} offsets were deleted before the search reached them"));
        }
        for run in response.matches.chunk_by(|one, next| one.partition == next.partition) {
            spinner = None; // or its line would be mixed with the records
            let named = TopicPartition {
                topic: topic.clone(),
                topic_id: response.topic_id.clone(),
                partition: run[0].partition,
            };
            let records = Vec::from_iter(run.iter().filter_map(|found| found.record.clone()));
            _ = printer.print(session, &named, &records).await?;
        }
        progress.match_count += response.matches.len();
        progress.total_offsets = progress.total_offsets.max(response.remaining_offsets);
        progress.latest = response;
        let is_busy = shows_progress && progress.latest.remaining_offsets > 0;
        spinner = is_busy.then(|| spinner.or_else(Spinner::on_terminal)).flatten();
        match &spinner {
            Some(spinner) => spinner.show(&progress.text()),
            None if is_busy && said_at.elapsed() >= PROGRESS_INTERVAL => {
                said_at = Instant::now();
                session.say(&progress.text());
            }
            None => {}
        }
    }
    Ok(())
}

impl Progress {
    fn text(&self) -> String {
        let SearchResponse { scanned_records, scanned_bytes, remaining_offsets, .. } = self.latest;
        let found =
            format!("found {} of {scanned_records} records ({})", self.match_count, size(scanned_bytes));
        match remaining_offsets {
            0 => found,
            left => format!(
                "{found}, in {} % of the range",
                100 * (self.total_offsets - left) / self.total_offsets
            ),
        }
    }
}
