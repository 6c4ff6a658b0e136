//! The program `mq-sim`: runs seeds and prints a summary.

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use mq_sim::Scenario;
use mq_sim::mutants;
use mq_sim::report::Summary;
use mq_sim::runner::{self, Plan};
use signal_hook::consts::{SIGINT, SIGPIPE, SIGTERM};
use signal_hook::flag;
use std::io;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// A run makes many small, short-lived allocations, for which this allocator is much faster than glibc's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Whole clusters in virtual time, with faults from a seed.
#[derive(Debug, Parser)]
#[command(
    version,
    after_help = "Examples:\n  mq-sim --seeds 0..1000\n  mq-sim --seeds 17..18 --trace\n  mq-sim --hours 20\n  \
                  mq-sim --seeds 5000.. --minutes 10 -o json\n  mq-sim --mutants --seeds 0..500\n\n\
                  Ctrl-C ends with what was reached so far."
)]
struct Cli {
    /// The seeds to run, as FIRST..END (END is not run), or FIRST.. with --hours or --minutes.
    #[arg(long, value_parser = parse_seeds, value_name = "N..M")]
    seeds: Option<Range<u64>>,
    /// Run seeds until this many hours are simulated. Fails if the hours are not reached, or were idle.
    #[arg(long, value_parser = parse_amount, value_name = "H", allow_negative_numbers = true)]
    hours: Option<f64>,
    /// Stop after this many minutes, even if seeds are left.
    #[arg(long, value_parser = parse_amount, value_name = "T", allow_negative_numbers = true)]
    minutes: Option<f64>,
    /// Which faults to inject.
    #[arg(long, value_enum, default_value_t)]
    scenario: Scenario,
    /// How many threads to use; by default one per processor.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Run each seed twice and compare the two runs.
    #[arg(long)]
    twice: bool,
    /// Print every event, one seed after another.
    #[arg(long)]
    trace: bool,
    /// Fail if any of the rare situations that a long run should meet never occurred.
    #[arg(long)]
    markers: bool,
    /// Hunt the planted bugs, in a separate build, and print how each was found. Up to 1,000 seeds each by default.
    #[arg(long, conflicts_with_all = ["hours", "twice", "trace", "markers"])]
    mutants: bool,
    /// Hunt only this planted bug. Can be given several times.
    #[arg(long, requires = "mutants", value_name = "NAME")]
    mutant: Vec<String>,
    /// How to print the summary.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum Output {
    /// Text for people.
    #[default]
    Text,
    /// JSON for programs.
    Json,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    cli.check();
    if cli.mutants && !mutants::ARE_BUILT_IN {
        let error = mutants::build_and_hunt(std::env::args_os().skip(1));
        return failed("the planted bugs cannot be hunted", &error);
    }
    let plan = match listen() {
        Ok(interrupt) => cli.plan(interrupt),
        Err(error) => return failed("signal handlers cannot be installed", &error),
    };
    let passed = if cli.mutants {
        let table = mutants::hunt(&plan, &cli.mutant);
        print_as(cli.output, &table, mutants::Table::text);
        table.is_good()
    } else {
        let summary = Summary::of(&plan, &runner::run(&plan), cli.markers);
        print_as(cli.output, &summary, Summary::text);
        summary.passed
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Cli {
    /// Ends the program if the arguments are valid one by one, but not together.
    fn check(&self) {
        let is_endless = self.seeds.as_ref().is_some_and(|seeds| seeds.end == u64::MAX);
        if is_endless && self.hours.is_none() && self.minutes.is_none() {
            let what = "these seeds have no end: add --hours or --minutes, or write FIRST..END";
            Cli::command().error(ErrorKind::MissingRequiredArgument, what).exit();
        }
        if let Err(error) = mutants::check(&self.mutant) {
            Cli::command().error(ErrorKind::InvalidValue, error).exit();
        }
    }

    fn plan(&self, interrupt: Arc<AtomicBool>) -> Plan {
        let all = match () {
            () if self.mutants => 0..1_000,
            () if self.hours.is_some() || self.minutes.is_some() => 0..u64::MAX,
            () => 0..100,
        };
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Plan {
            scenario: self.scenario,
            hours: self.hours,
            time_max: self.minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0)),
            jobs: if self.trace { 1 } else { self.jobs.map_or(processors, usize::from) },
            twice: self.twice,
            trace: self.trace,
            progress: true,
            interrupt,
            ..Plan::new(self.seeds.clone().unwrap_or(all))
        }
    }
}

/// The flag that SIGINT and SIGTERM set. A second signal ends the program at once.
fn listen() -> io::Result<Arc<AtomicBool>> {
    let interrupt = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        flag::register_conditional_shutdown(signal, 128 + signal, Arc::clone(&interrupt))?;
        flag::register(signal, Arc::clone(&interrupt))?;
    }
    // The reader of a trace may close the pipe early, as `head` does.
    flag::register_conditional_shutdown(SIGPIPE, 128 + SIGPIPE, Arc::new(AtomicBool::new(true)))?;
    Ok(interrupt)
}

fn failed(what: &str, error: &io::Error) -> ExitCode {
    eprintln!("error: {what}: {error}");
    ExitCode::FAILURE
}

fn print_as<T: serde::Serialize>(output: Output, figures: &T, text: impl Fn(&T) -> String) {
    match output {
        Output::Text => print!("{}", text(figures)),
        Output::Json => {
            println!("{}", serde_json::to_string_pretty(figures).expect("summaries can be written as JSON"));
        }
    }
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let wrong = || "write FIRST..END, e.g. 0..1000, or FIRST.. with --hours or --minutes".to_owned();
    let (first, end) = text.split_once("..").ok_or_else(wrong)?;
    let first = first.parse().map_err(|_| wrong())?;
    let end = if end.is_empty() { u64::MAX } else { end.parse().map_err(|_| wrong())? };
    let seeds: Range<u64> = first..end;
    if seeds.is_empty() {
        return Err(format!(
            "END is excluded, so this range is empty; for a single seed write {first}..{}",
            first.saturating_add(1)
        ));
    }
    Ok(seeds)
}

/// Parses a number of hours or minutes.
fn parse_amount(text: &str) -> Result<f64, String> {
    let amount: f64 = text.parse().map_err(|_| "write a number, e.g. 20 or 0.5".to_owned())?;
    // The limit keeps sums of durations from overflowing.
    let is_sound = amount > 0.0 && amount <= 1e9;
    if is_sound { Ok(amount) } else { Err("the number must be above 0 and at most 1000000000".to_owned()) }
}
