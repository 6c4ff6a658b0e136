//! `mqctl generate completion` and `mqctl generate man`.

use std::{
    fs,
    io::{self, Write},
    path::Path,
};

use anyhow::Context;
use clap::CommandFactory;
use clap_complete::Shell;

use crate::{cli::Cli, output::NOT_PRINTED};

/// Prints a shell's completion script.
pub(super) fn completion(shell: Shell) -> anyhow::Result<()> {
    // Generated into memory first, because the generator panics when stdout is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "mqctl", &mut script);
    io::stdout().write_all(&script).context(NOT_PRINTED)
}

/// Writes a man page for each command.
pub(super) fn man_pages(dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .with_context(|| format!("cannot write the man pages into {}", dir.display()))
}
