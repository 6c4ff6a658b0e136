//! Ends the output of plain `cargo test`, which covers only the two programs, with the command that runs the whole suite.
//! Cargo runs test programs in the order of their names, and this one has the last.

fn main() {
    eprintln!("\nPlain `cargo test` runs only the tests of mqd and mqctl, about a tenth of all.");
    eprintln!("To test mq, run `cargo xtask test`.\n");
}
