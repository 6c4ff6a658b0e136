//! Shows the progress of a bench on stderr. On a terminal one line is updated; elsewhere a line is written now and
//! then.

use std::time::{Duration, Instant};

use indicatif::HumanCount;

use super::{report::milliseconds, tally::Tally};
use crate::output::{Spinner, print_message};

/// How often the line on a terminal is updated, and the delay of the first line elsewhere.
const TERMINAL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a line is written if stderr is not a terminal.
const LINES_INTERVAL: Duration = Duration::from_secs(5);

/// Which records the progress line counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShownCount {
    /// Acknowledged records, with the latency of their acks.
    Acknowledged,
    /// Received records, with their end-to-end latency if it is known.
    Received,
}

/// Shows the progress until this future is dropped.
pub(super) async fn show(tally: &Tally, shown: ShownCount) -> std::convert::Infallible {
    let spinner = Spinner::on_terminal();
    let mut before = (Instant::now(), 0);
    let mut pause = TERMINAL_INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        if spinner.is_none() {
            pause = LINES_INTERVAL;
        }
        let (line, records) = line(tally, shown, before);
        before = (Instant::now(), records);
        match &spinner {
            Some(spinner) => spinner.show(&line),
            None => print_message(&line),
        }
    }
}

/// Returns the line, and the number of records in it.
fn line(tally: &Tally, shown: ShownCount, (since, records_before): (Instant, u64)) -> (String, u64) {
    let mut counts = tally.lock();
    let (records, recent) = match shown {
        ShownCount::Acknowledged => (counts.acknowledged, counts.ack.take_recent()),
        ShownCount::Received => (counts.received, counts.end_to_end.take_recent()),
    };
    let rate = (records - records_before) as f64 / since.elapsed().as_secs_f64();
    let mut line = format!(
        "{:.0} s: {} record{}, {}/s",
        counts.began.elapsed().as_secs_f64(),
        HumanCount(records),
        if records == 1 { "" } else { "s" },
        HumanCount(rate.round() as u64)
    );
    if let Some([p50, p99]) = recent {
        let [p50, p99] = [p50, p99].map(|latency| milliseconds(latency.as_micros() as u64)); // an hour at most
        line += &format!(", p50 {p50} ms, p99 {p99} ms");
    }
    match counts.error_count() {
        0 => {}
        1 => line += ", 1 error",
        errors => line += &format!(", {} errors", HumanCount(errors)),
    }
    (line, records)
}

#[cfg(test)]
mod tests;
