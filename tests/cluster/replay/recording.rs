//! Reads tests/originals/recorded: the programs with the original's answers, and the steps where mq differs on purpose.

use super::polling::WAIT_LIMIT;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// The command that rewrites the files of intended differences.
pub(super) const RENEW: &str = "cargo test --workspace --test originals differences";

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    /// AMQP and the management API, with authorization enforced.
    Access,
    Amqp,
    Kafka,
}

pub(super) struct Program {
    pub(super) seed: usize,
    pub(super) steps: Vec<Step>,
}

pub(super) struct Step {
    pub(super) request: Value,
    /// The answer of RabbitMQ or Kafka.
    pub(super) original: Value,
    pub(super) intended: Option<IntendedDifference>,
    /// How long AMQP's deliveries and counts may take to become what is expected.
    pub(super) settle_limit: Duration,
}

pub(super) struct IntendedDifference {
    /// The name under which docs/use/differences.md lists the difference.
    pub(super) name: String,
    pub(super) answer: Value,
}

impl Step {
    /// The only answer that mq may give.
    pub(super) fn expected(&self) -> &Value {
        self.intended.as_ref().map_or(&self.original, |intended| &intended.answer)
    }
}

pub(super) fn read(protocol: Protocol) -> Vec<Program> {
    let (stem, heading) = match protocol {
        Protocol::Access => ("access", "RabbitMQ\n"),
        Protocol::Amqp => ("amqp", "RabbitMQ\n"),
        Protocol::Kafka => ("kafka", "Kafka\n"),
    };
    let manual = read_file("../docs/use/differences.md");
    let section = manual.split("\n## ").find(|section| section.starts_with(heading));
    let section = section.expect("differences.md has a section for each original");

    let mut programs = read_programs(stem);
    for difference in read_lines(&format!("{stem}.differences")) {
        let name = text(&difference["name"]);
        assert!(section.contains(&format!("\n| `{name}` |")), "differences.md does not list `{name}`");
        add_difference(&mut programs, &difference);
    }
    programs
}

fn read_programs(stem: &str) -> Vec<Program> {
    let mut programs = Vec::new();
    // The first line names the original's version.
    for line in &mut read_lines(stem)[1..] {
        if line.is_object() {
            programs.push(Program { seed: number(&line["seed"]), steps: Vec::new() });
            continue;
        }
        let step = Step {
            request: line[0].take(),
            original: line[1].take(),
            intended: None,
            settle_limit: WAIT_LIMIT,
        };
        programs.last_mut().expect("a seed comes before its steps").steps.push(step);
    }
    assert!(!programs.is_empty(), "{stem}.jsonl has no programs");
    programs
}

fn add_difference(programs: &mut [Program], difference: &Value) {
    let stale = format!("{difference} does not fit the recording: run `{RENEW}`");
    let program = programs.iter_mut().find(|program| difference["seed"] == program.seed).expect(&stale);
    let index: usize = number(&difference["step"]);
    let step = program.steps.get_mut(index).expect(&stale);
    assert!(step.original == difference["original"], "{stale}");
    step.intended =
        Some(IntendedDifference { name: text(&difference["name"]), answer: difference["mq"].clone() });

    // From here on the two brokers have different states, so the original's later answers do not apply to mq.
    if difference["ends_program"] == true {
        program.steps.truncate(index + 1);
    }
}

fn read_lines(stem: &str) -> Vec<Value> {
    let file = read_file(&format!("originals/recorded/{stem}.jsonl"));
    file.lines().map(|line| line.parse().expect("each line is JSON")).collect()
}

fn read_file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(super) fn text(value: &Value) -> String {
    optional_text(value).unwrap_or_else(|| panic!("{value} is no string"))
}

pub(super) fn optional_text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

pub(super) fn number<T: TryFrom<i64>>(value: &Value) -> T {
    let number = value.as_i64().and_then(|number| T::try_from(number).ok());
    number.unwrap_or_else(|| panic!("{value} is no {}", std::any::type_name::<T>()))
}

pub(super) fn items(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().unwrap_or_else(|| panic!("{value} is no array")).iter()
}

/// The keys of an object. Any other value has none.
pub(super) fn keys(value: &Value) -> Vec<String> {
    value.as_object().map_or_else(Vec::new, |object| object.keys().cloned().collect())
}
