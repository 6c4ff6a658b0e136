//! The commands and flags of `mqd` and `mqctl`, from clap's own trees, which also have the hidden aliases.

// mqd is no library, and its command line needs nothing else of it.
#[allow(dead_code, reason = "only the tree of commands is used")]
#[path = "../../../crates/mqd/src/cli.rs"]
mod mqd_cli;

use std::collections::BTreeSet;

use clap::{Arg, ArgAction, Command, CommandFactory};
use syn::visit::Visit;

use super::baseline::{Baseline, Facts};
use super::{in_repository, parse_rust, rust_files};

/// Stands between a command and the arguments that it cannot do without.
const REQUIRES: &str = ": can be run with";

#[test]
fn the_flags_keep_their_baseline() {
    let mut facts = Facts::new();
    add_command(&mut facts, "mqd", &mqd_cli::Cli::command());
    add_command(&mut facts, "mqctl", &mqctl::cli::Cli::command());
    facts.extend(mqctl::session::SETTINGS.map(|setting| format!("mqctl -X {setting}")));
    let mut variables = Variables(&mut facts);
    for file in
        ["crates/mqctl/src", "crates/mqctl-args/src"].iter().flat_map(|dir| rust_files(&in_repository(dir)))
    {
        variables.visit_file(&parse_rust(&file));
    }
    Baseline::named("flags").check_or(&facts, |fact| requires_less(&facts, fact));
}

/// Whether `fact` names the required arguments of a command that requires only some of them now.
fn requires_less(present: &Facts, fact: &str) -> bool {
    let Some((command, before)) = fact.split_once(REQUIRES) else { return false };
    let mut now = present.iter().filter_map(|fact| fact.strip_prefix(command)?.strip_prefix(REQUIRES));
    now.any(|now| BTreeSet::from_iter(now.split(' ')).is_subset(&before.split(' ').collect()))
}

/// Every spelling gets its own facts, so that those of a former name hold as long as it is an alias.
fn add_command(facts: &mut Facts, path: &str, command: &Command) {
    let mut required = String::new();
    let positionals =
        (1..).zip(command.get_positionals()).map(|(number, arg)| (vec![format!("<{number}>")], arg));
    let options = command.get_arguments().filter(|arg| !arg.is_positional()).map(|arg| (spellings(arg), arg));
    for (spellings, arg) in positionals.chain(options) {
        if arg.is_required_set() {
            required += &format!(" {}", spellings[0]);
        }
        let (short, long): (Vec<_>, Vec<_>) =
            spellings.iter().partition(|one| one.len() == 2 && spellings.len() > 1);
        for spelling in long {
            let properties =
                properties(arg).into_iter().chain(short.iter().map(|short| format!("is also {short}")));
            facts.extend(properties.map(|property| format!("{path} {spelling}: {property}")));
        }
    }
    facts.insert(format!("{path}{REQUIRES} its name{required}"));
    for inner in command.get_subcommands() {
        for name in inner.get_all_aliases().chain([inner.get_name()]) {
            add_command(facts, &format!("{path} {name}"), inner);
        }
    }
}

fn spellings(arg: &Arg) -> Vec<String> {
    let long = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
    let short = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
    long.map(|long| format!("--{long}")).chain(short.map(|short| format!("-{short}"))).collect()
}

fn properties(arg: &Arg) -> Vec<String> {
    if !arg.get_action().takes_values() {
        let global = arg.is_global_set().then(|| "may follow any command".to_owned());
        return global.into_iter().chain(["takes no value".to_owned()]).collect();
    }
    let traits = [
        (true, "takes a value"),
        (arg.is_global_set(), "may follow any command"),
        (matches!(arg.get_action(), ArgAction::Append), "may be repeated"),
        (arg.get_value_delimiter() == Some(','), "takes a list with commas"),
        (arg.is_allow_hyphen_values_set(), "takes a value with a leading hyphen"),
    ];
    let mut all =
        Vec::from_iter(traits.into_iter().filter(|(holds, _)| *holds).map(|(_, text)| text.to_owned()));
    for value in arg.get_possible_values() {
        all.extend(value.get_name_and_aliases().map(|name| format!("may be {name}")));
    }
    all.extend(arg.get_default_values().iter().map(|value| format!("defaults to {}", value.display())));
    all.extend(arg.get_env().map(|name| format!("is also ${}", name.display())));
    all
}

/// Finds the variables of the environment that mqctl reads by itself: texts that consist of a name with mq's prefix.
struct Variables<'a>(&'a mut Facts);

impl Visit<'_> for Variables<'_> {
    fn visit_lit_str(&mut self, literal: &syn::LitStr) {
        let text = literal.value();
        if text.starts_with("MQ_") && text.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
        {
            self.0.insert(format!("mqctl reads ${text}"));
        }
    }
}
