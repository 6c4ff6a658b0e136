//! Drives one scenario from five languages, each against three new brokers, and prints a table of the results.
//!
//! Since packages are installed, languages run only if they are named: `cargo test -p mq-tests --test languages go`,
//! or `all`. A language that is not installed is skipped. One whose packages cannot be installed fails.
//! `all` includes `applications`, the test of the complete Python examples.

mod deployment;
mod driver;
mod examples;
mod language;
mod program;
mod scenario;
mod steps;

use driver::Driver;
use language::{LANGUAGES, Language};
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use steps::STEPS;

const OK: &str = "ok";
const FAILED: &str = "FAILED";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // This program is the Rust client too.
    if let ["scenario", brokers, topic, step @ ..] = &arguments[..] {
        return scenario::run(brokers, topic, step);
    }
    let not_shown: Vec<_> = LANGUAGES.iter().flat_map(Language::examples_not_shown).collect();
    assert!(not_shown.is_empty(), "docs/use/grpc.md must show these files word for word: {not_shown:?}");

    let is_named = |name| arguments.iter().any(|&word| word == "all" || word.eq_ignore_ascii_case(name));
    let languages: Vec<_> = LANGUAGES.iter().filter(|language| is_named(language.name)).collect();
    if is_named("applications") {
        deployment::run();
    } else if languages.is_empty() {
        eprintln!("the manual shows the examples; to run clients too, name their languages, or `all`");
    }
    if languages.is_empty() {
        return Ok(());
    }

    // All builds end before the first broker starts: starved brokers would elect leaders in the middle of a step.
    let builds: Vec<_> = languages.iter().map(|&language| std::thread::spawn(|| build(language))).collect();
    let builds: Vec<_> = builds.into_iter().map(std::thread::JoinHandle::join).collect();

    // The steps mostly wait for elections and timeouts, so the languages run side by side.
    let runs = Vec::from_iter(languages.iter().zip(builds).map(|(&language, build)| {
        let thread = std::thread::Builder::new().name(language.name.to_owned());
        thread.spawn(move || match build {
            Ok(Build::Done) => [OK].into_iter().chain(run(language)).map(str::to_owned).collect(),
            Ok(Build::Skipped(why)) => vec![why],
            Err(_) => vec![FAILED.to_owned()],
        })
    }));

    let mut table = row(["", "build"].into_iter().chain(STEPS.iter().map(|step| step.name)));
    let mut has_failed = false;
    for (language, run) in languages.into_iter().zip(runs) {
        let cells = run?.join().expect("a failed step is caught");
        let cells = Vec::from_iter(cells.iter().map(String::as_str));
        has_failed |= cells.contains(&FAILED);
        table += &row([language.name].into_iter().chain(cells));
    }
    println!("\n{table}");
    if has_failed { Err("a language has failed; the reason is above the table".into()) } else { Ok(()) }
}

enum Build {
    Done,
    Skipped(String),
}

fn build(language: &Language) -> Build {
    if let Some(why) = language.why_skipped() {
        return Build::Skipped(why);
    }
    println!("{}: building", language.name);
    language.build();
    Build::Done
}

/// Runs the steps until one fails, and returns their cells of the table.
fn run(language: &'static Language) -> Vec<&'static str> {
    println!("{}: running", language.name);
    let mut cells = Vec::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut driver = Driver::start(language);
        for step in &STEPS {
            if step.only_in.is_some_and(|names| !names.contains(&language.name)) {
                cells.push("-");
                continue;
            }
            driver.topic = step.name;
            (step.run)(&mut driver);
            cells.push(OK);
        }
    }));
    cells.extend(outcome.is_err().then_some(FAILED));
    cells
}

fn row<'a>(cells: impl Iterator<Item = &'a str>) -> String {
    cells.map(|cell| format!("{cell:<9}")).collect::<String>().trim_end().to_owned() + "\n"
}
