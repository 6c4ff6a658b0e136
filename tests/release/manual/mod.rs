//! The manual says what the programs do: the commands of its pages are run, and its links lead somewhere.
//!
//! A page's `console` blocks run in order, in one shell, in a new directory:
//!
//! - A command begins with `$ `. It goes on after a `\`, and to the end of a here-document (`<<EOF`).
//! - The lines after a command are its stdout, or its stderr if it has no stdout. A page need not show them.
//! - `…` stands for any text, or alone for any lines.
//! - A command must succeed, unless its shown lines begin with `mqctl: `. Then it must fail.
//! - A block that cannot run here has the line `<!-- not run: WHY -->` before it.
//!
//! Wherever a page has a command of `mqd` or `mqctl`, also in its text, the program must accept the flags. Every `toml`
//! block must be a configuration that `mqd` reads.

mod links;
mod mentions;
mod output;
mod page;
mod pages;
mod shell;
