//! The shapes of what `mqctl -o json` prints, from real runs: the path of every value, with its type.

mod scenarios;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::CommandFactory;
use mq_tests::process::program;
use serde_json::Value;
use syn::parse::ParseStream;
use syn::{Attribute, Ident, Item, ItemStruct, Token, Type};

use super::baseline::{Baseline, Facts};
use super::{in_repository, parse_rust, rust_files, wait_for};

/// The type of a value that was null in all runs. Such a fact promises only that the field exists.
const NULL: &str = ": null";

#[test]
fn the_json_of_mqctl_keeps_its_baseline() {
    let mut runs = Runs::default();
    scenarios::run_all(&mut runs);

    let not_run = Vec::from_iter(runs.commands.difference(&runs.covered));
    assert!(not_run.is_empty(), "these commands print JSON; run them in json/scenarios.rs: {not_run:?}");
    let is_printed = |fields: &BTreeSet<String>| runs.objects.iter().any(|keys| fields.is_subset(keys));
    let not_printed =
        Vec::from_iter(serialized_structs().into_iter().filter(|(_, fields)| !is_printed(fields)));
    assert!(not_printed.is_empty(), "no run in json/scenarios.rs prints these whole: {not_printed:?}");

    // Whether some values are known depends on timing. So a field that is promised as null may have any type, and a
    // field with a type may be null.
    let baseline = Baseline::named("json");
    let path = |fact: &str| fact.rsplit_once(": ").expect("a path and a type").0.to_owned();
    let all = runs.facts.iter().chain(&baseline.facts);
    let typed = BTreeSet::from_iter(all.filter(|fact| !fact.ends_with(NULL)).map(|fact| path(fact)));
    let facts = runs.facts.iter().filter_map(|fact| {
        let null = format!("{}{NULL}", path(fact));
        match baseline.facts.contains(&null) {
            true => Some(null),
            false => (*fact != null || !typed.contains(&path(fact))).then(|| fact.clone()),
        }
    });
    baseline.check_or(&facts.collect(), |fact| runs.facts.contains(&format!("{}{NULL}", path(fact))));
}

/// Runs of mqctl, and what they have printed.
struct Runs {
    /// The options that say where the broker is.
    target: String,
    /// Where mqctl looks for its profiles.
    config_home: PathBuf,
    /// All commands that take `--output`.
    commands: BTreeSet<String>,
    covered: BTreeSet<String>,
    facts: Facts,
    /// The keys of each object that was printed.
    objects: BTreeSet<BTreeSet<String>>,
}

impl Default for Runs {
    fn default() -> Runs {
        Runs {
            target: String::new(),
            config_home: PathBuf::new(),
            commands: commands_with_output("", &mqctl::cli::Cli::command()),
            covered: BTreeSet::new(),
            facts: Facts::new(),
            objects: BTreeSet::new(),
        }
    }
}

impl Runs {
    /// Runs commands that must succeed.
    #[track_caller]
    fn ok(&mut self, lines: &[&str]) {
        for line in lines {
            self.exits(0, line);
        }
    }

    /// Runs a command that must end with this exit code.
    #[track_caller]
    fn exits(&mut self, code: i32, line: &str) {
        let (exit, values, said) = self.run(line);
        assert_eq!(exit, Some(code), "mqctl {line}: {said}");
        self.record(line, &values);
    }

    /// Repeats a command until its output has a value other than null at each of these JSON pointers.
    #[track_caller]
    fn until(&mut self, line: &str, pointers: &[&str]) -> Value {
        let mut values = wait_for(|| {
            let (_, values, said) = self.run(line);
            let is_known = |pointer| {
                values.first().and_then(|value| value.pointer(pointer)).is_some_and(|at| !at.is_null())
            };
            match pointers.iter().copied().all(is_known) {
                true => Ok(values),
                false => {
                    Err(format!("mqctl {line} does not print {pointers:?}, but {values:?} and {said:?}"))
                }
            }
        });
        self.record(line, &values);
        values.swap_remove(0)
    }

    /// The exit code, the values on stdout, and stderr.
    fn run(&self, line: &str) -> (Option<i32>, Vec<Value>, String) {
        let mut mqctl = Command::new(program("mqctl"));
        mqctl.env_clear().env("XDG_CONFIG_HOME", &self.config_home).stdin(Stdio::null());
        mqctl.args(format!("{} --output json {line}", self.target).split_whitespace());
        let ran = mqctl.output().expect("mqctl starts");
        let values = serde_json::Deserializer::from_slice(&ran.stdout).into_iter().collect::<Result<_, _>>();
        let values = values.unwrap_or_else(|error| panic!("mqctl {line} prints more than JSON: {error}"));
        (ran.status.code(), values, String::from_utf8_lossy(&ran.stderr).into_owned())
    }

    fn record(&mut self, line: &str, values: &[Value]) {
        let command =
            self.commands.iter().find(|command| format!("{line} ").starts_with(&format!("{command} ")));
        let command = command.unwrap_or_else(|| panic!("mqctl {line} has no --output")).clone();
        assert!(!values.is_empty(), "mqctl {line} prints no JSON");
        for value in values {
            // A mirror that fails still prints its whole report.
            if value.get("reason").is_some() && value.get("error").is_some() && command != "mirror" {
                self.add_value("(an error) $", value);
                continue;
            }
            // `log dump` prints several kinds of objects.
            let kind = value["item"].as_str().map(|item| format!(" ({item})")).unwrap_or_default();
            self.add_value(&format!("{command}{kind} $"), value);
            self.covered.insert(command.clone());
        }
    }

    fn add_value(&mut self, path: &str, value: &Value) {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(items) => {
                items.iter().for_each(|item| self.add_value(&format!("{path}[]"), item));
                "array"
            }
            Value::Object(fields) => {
                fields.iter().for_each(|(key, field)| self.add_value(&format!("{path}.{key}"), field));
                self.objects.insert(fields.keys().cloned().collect());
                "object"
            }
        };
        self.facts.insert(format!("{path}: {kind}"));
    }
}

fn commands_with_output(path: &str, command: &clap::Command) -> BTreeSet<String> {
    let has_output =
        !command.has_subcommands() && command.get_arguments().any(|arg| arg.get_long() == Some("output"));
    let inner = command
        .get_subcommands()
        .flat_map(|inner| commands_with_output(&format!("{path} {}", inner.get_name()), inner));
    inner.chain(has_output.then(|| path.trim().to_owned())).collect()
}

/// The structs of `mqctl::json` with the names of their own fields. A struct in a list that is empty in every run would
/// otherwise escape the baseline.
fn serialized_structs() -> Vec<(String, BTreeSet<String>)> {
    let mentions = |attributes: &[Attribute], word: &str| {
        let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
        lists.any(|list| list.tokens.to_string().contains(word))
    };
    let dir = in_repository("crates/mqctl/src/json");
    let files = rust_files(&dir).into_iter().chain([dir.with_extension("rs")]);
    let structs = files.flat_map(|file| parse_rust(&file).items).filter_map(|item| match item {
        Item::Struct(item) if mentions(&item.attrs, "Serialize") => Some(item),
        Item::Macro(item) if item.mac.path.is_ident("from_message") => {
            Some(item.mac.parse_body_with(struct_from_message).expect("a message and a struct"))
        }
        _ => None,
    });
    let with_fields = structs.map(|item| {
        let own = item.fields.iter().filter(|field| !mentions(&field.attrs, "flatten"));
        (item.ident.to_string(), own.filter_map(|field| Some(field.ident.as_ref()?.to_string())).collect())
    });
    with_fields.collect()
}

/// Parses the body of `from_message!`: `name: Message => struct …`.
fn struct_from_message(body: ParseStream<'_>) -> syn::Result<ItemStruct> {
    body.parse::<Ident>()?;
    body.parse::<Token![:]>()?;
    body.parse::<Type>()?;
    body.parse::<Token![=>]>()?;
    body.parse()
}
