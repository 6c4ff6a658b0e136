//! Runs the conformance suite and the examples in five languages, each against three new brokers, and prints a table.
//!
//! Since packages are installed, languages run only if they are named: `cargo test -p mq-tests --test languages go`, or `all`.
//! A language that is not installed is skipped. One whose packages cannot be installed fails. Further arguments:
//!
//! - `short` leaves out the steps that mostly wait, and the names of steps choose only those.
//! - `built` reuses the programs of the last run.
//! - `applications` tests the complete Python examples. `all` includes that, unless steps are left out.

mod conformance;
mod deployment;
#[path = "drivers/driver.rs"]
mod driver;
mod examples;
mod language;
mod packages;
mod program;
#[path = "../../../crates/mq-auth/tests/auth/provider.rs"]
mod provider;
mod remote;
mod scene;
mod steps;
mod stubs;

use language::{LANGUAGES, Language, STUBS};
use scene::Scene;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use steps::{STEPS, Step};

const OK: &str = "ok";
const FAILED: &str = "FAILED";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // This program is the Rust library's driver too.
    if let ["driver", command, topic, words @ ..] = &arguments[..] {
        driver::run(command, topic, words);
        return Ok(());
    }
    let not_shown: Vec<_> = LANGUAGES.iter().chain([&STUBS]).flat_map(Language::examples_not_shown).collect();
    assert!(not_shown.is_empty(), "the manual must show these files word for word: {not_shown:?}");

    let has = |name: &str| arguments.iter().any(|word| word.eq_ignore_ascii_case(name));
    let languages: Vec<_> = LANGUAGES.iter().filter(|language| has("all") || has(language.name)).collect();
    let names_steps = STEPS.iter().any(|step| has(step.name));
    let is_chosen = |step: &&Step| if names_steps { has(step.name) } else { step.is_short || !has("short") };
    let steps = Vec::from_iter(STEPS.iter().filter(is_chosen));

    if has("applications") || (has("all") && steps.len() == STEPS.len()) {
        deployment::run();
    } else if languages.is_empty() {
        eprintln!("the manual shows the examples; to run clients too, name their languages, or `all`");
    }
    if languages.is_empty() {
        return Ok(());
    }

    // All builds end before the first broker starts: starved brokers would elect leaders in the middle of a step.
    let builds = side_by_side(&languages, |language| build(language, has("built")));
    let is_built = |language: &Language| {
        languages.iter().zip(&builds).any(|(it, cell)| it.name == language.name && cell == OK)
    };
    // The steps mostly wait for elections and timeouts.
    let runs = side_by_side(
        &languages,
        |language| if is_built(language) { run(language, &steps) } else { Vec::new() },
    );

    let mut table = row("", languages.iter().map(|language| language.name));
    table += &row("build", builds.iter().map(String::as_str));
    for (index, step) in steps.iter().enumerate() {
        table += &row(step.name, runs.iter().map(|cells| cells.get(index).copied().unwrap_or_default()));
    }
    println!("\n{table}");
    if table.contains(FAILED) {
        Err("a step has failed; the reason is above the table".into())
    } else {
        Ok(())
    }
}

fn side_by_side<T: Send>(
    languages: &[&'static Language],
    work: impl Fn(&'static Language) -> T + Sync,
) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(languages.iter().map(|&language| {
            let work = &work;
            std::thread::Builder::new()
                .name(language.name.to_owned())
                .spawn_scoped(scope, move || work(language))
        }));
        threads
            .into_iter()
            .map(|thread| thread.expect("a thread starts").join().expect("a failure is caught"))
            .collect()
    })
}

/// Returns the language's cell of the table.
fn build(language: &Language, is_reused: bool) -> String {
    if let Some(why) = language.why_skipped() {
        return why;
    }
    println!("{}: building", language.name);
    if is_reused || catch_unwind(|| language.build()).is_ok() { OK } else { FAILED }.to_owned()
}

/// Returns a cell for each step. A step that fails may leave brokers stopped, so the next one gets new ones.
fn run(language: &'static Language, steps: &[&'static Step]) -> Vec<&'static str> {
    let mut scene = None;
    let mut run_step = |step: &&'static Step| {
        if step.only_in.is_some_and(|name| name != language.name) {
            return "-";
        }
        println!("{}: {}", language.name, step.name);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut used = scene.take().unwrap_or_else(|| Scene::start(language));
            used.topic = step.name;
            (step.run)(&mut used);
            scene = Some(used);
        }));
        if outcome.is_ok() { OK } else { FAILED }
    };
    steps.iter().map(&mut run_step).collect()
}

fn row<'a>(name: &str, cells: impl Iterator<Item = &'a str>) -> String {
    let cells: String = cells.map(|cell| format!("{cell:<8}")).collect();
    format!("{name:<14}{cells}").trim_end().to_owned() + "\n"
}
