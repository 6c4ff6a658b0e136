//! `mqd generate`: completion scripts and man pages.

use crate::cli::{Cli, Generate};
use anyhow::Context;
use clap::CommandFactory;
use std::io::Write;

pub(crate) fn run(what: &Generate) -> anyhow::Result<()> {
    match what {
        Generate::Completion { shell } => {
            // Generated into memory first, because the generator panics when stdout is closed.
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut Cli::command(), "mqd", &mut script);
            std::io::stdout().write_all(&script).context("cannot print the script")
        }
        Generate::Man { dir } => std::fs::create_dir_all(dir)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
            .with_context(|| format!("cannot write the man pages into {}", dir.display())),
    }
}
