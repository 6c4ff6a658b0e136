//! The page of mqctl's commands, from the tree that also makes `--help`.

use clap::{Arg, Command, CommandFactory};

use super::{Page, code_list};

#[test]
fn the_commands_of_mqctl_are_on_their_page() {
    let mut root = mqctl::cli::Cli::command().disable_help_subcommand(true);
    root.build();
    let mut page = Page::new("mqctl", "mqctl", "`crates/mqctl-args`, as `mqctl --help` is");
    page.text(
        "Results go to stdout, messages to stderr. The exit code is 0 for success, 1 for an error, 2 for invalid \
         arguments, 3 or 4 if `apply --check` finds a difference, \
         and 10 if a broker, the cluster or a log is not healthy. With `-o json`, an error is printed as an \
         object with `error` and [`reason`](errors.md).",
    );
    let commands = root.get_subcommands().map(|command| {
        let name = command.get_name();
        [format!("[`{name}`](#mqctl-{name})"), about(command)]
    });
    page.table(["command", "what it does"], commands);
    page.text("## Options of every command");
    add_arguments(&mut page, root.get_arguments().filter(|arg| arg.is_global_set()));
    for command in root.get_subcommands_mut() {
        add_command(&mut page, "##", command);
    }
    page.check();
}

fn add_command(page: &mut Page, heading: &str, command: &mut Command) {
    page.text(&format!("{heading} {}", command.get_bin_name().expect("a built command has its whole name")));
    page.text(&format!("{}.", about(command)));
    if command.has_subcommands() {
        return command.get_subcommands_mut().for_each(|inner| add_command(page, "###", inner));
    }
    page.text(&format!("```text\n{}\n```", command.render_usage().to_string().trim_start_matches("Usage: ")));
    add_arguments(page, command.get_arguments().filter(|arg| !arg.is_global_set() && arg.get_id() != "help"));
    let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    for paragraph in after.split("\n\n").filter(|paragraph| !paragraph.is_empty()) {
        match paragraph.strip_prefix("Examples:") {
            Some(examples) => page.text(&format!("```text{}\n```", examples.replace("\n  ", "\n"))),
            None => page.text(&escaped(paragraph)),
        }
    }
}

fn add_arguments<'a>(page: &mut Page, arguments: impl Iterator<Item = &'a Arg>) {
    let rows = Vec::from_iter(arguments.filter(|arg| !arg.is_hide_set()).map(|arg| {
        let short = arg.get_short().filter(|_| arg.get_long().is_some()).map(|short| format!("-{short}"));
        let aliases =
            arg.get_visible_aliases().unwrap_or_default().into_iter().map(|alias| format!("--{alias}"));
        [code_list(short.into_iter().chain([arg.to_string()]).chain(aliases)), meaning(arg)]
    }));
    if !rows.is_empty() {
        page.table(["argument", "meaning"], rows.into_iter());
    }
}

fn meaning(arg: &Arg) -> String {
    let mut sentences = Vec::from_iter(arg.get_help().map(|help| escaped(&help.to_string())));
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        if !values.is_empty() {
            sentences.push(format!(
                "One of {}",
                code_list(values.iter().map(clap::builder::PossibleValue::get_name))
            ));
        }
        sentences
            .extend(arg.get_default_values().iter().map(|value| format!("Default: `{}`", value.display())));
    }
    sentences.join(". ")
}

fn about(command: &Command) -> String {
    escaped(&command.get_about().expect("every command says what it does").to_string())
}

/// Help is plain text, in which Markdown must not find its own marks.
fn escaped(help: &str) -> String {
    help.replace('\\', "\\\\").replace('*', "\\*").replace('<', "\\<")
}
