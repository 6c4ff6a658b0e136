//! The program `mqd`: serves a broker, or demonstrates one.
//!
//! This crate only assembles the parts: the broker is in `mq-broker`, its API in `mq-grpc`.

mod admin;
mod cli;
mod config;
mod demo;
mod front_ends;
mod generate;
mod memory;
mod open_files;
mod printable_log;
mod recover;
#[cfg(test)]
mod reference;
mod running_broker;
mod security;
mod serve;
mod setup;
mod signals;
mod slow_start;
mod telemetry;

use anyhow::Context;
use clap::Parser;
use mq_broker::memory::MemoryLimit;
use mq_types::printable::printable_except;
use std::process::ExitCode;
use std::time::Duration;

/// Large messages are allocated three to four times faster than with glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long the exit waits for tasks that are still running.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    match run(&cli::Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // An error of the configuration has a line for each problem.
            eprintln!("mqd: {}", printable_except(&format!("{error:#}"), &['\n']));
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &cli::Cli) -> anyhow::Result<()> {
    let detected = || memory::limit(&config::Config::default());
    match &cli.command {
        Some(cli::Command::Demo(demo)) => block_on(detected(), demo::run(demo)),
        Some(cli::Command::Recover(flags)) => block_on(detected(), recover::run(flags)),
        Some(cli::Command::Generate(what)) => generate::run(what),
        None => {
            let flags = &cli.serve;
            let loaded = config::load(flags.config.as_deref(), std::env::vars_os(), &flags.settings())?;
            block_on(memory::limit(&loaded.config), serve::run(flags, loaded))
        }
    }
}

/// Runs a command with an allocator and a runtime that fit the memory limit.
fn block_on(limit: MemoryLimit, command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    memory::fit_allocator(limit);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(count) = memory::threads_max(limit) {
        builder.worker_threads(count);
    }
    let runtime = builder.enable_all().build().context("could not start threads")?;

    let ended = runtime.block_on(command);
    runtime.shutdown_timeout(SHUTDOWN_WAIT);
    ended
}
