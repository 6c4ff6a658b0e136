//! The report of a difference: the steps before it, both answers, and each place where they differ.

use super::recording::{Program, RENEW};
use serde_json::Value;

/// Describes the step at which a program has failed. `answer` is `None` if the client has panicked.
pub(super) fn describe(program: &Program, index: usize, answer: Option<&Value>) -> String {
    let mut report = format!("seed {} differs at step {index}:\n", program.seed);
    for (number, step) in program.steps[..index].iter().enumerate() {
        report += &format!("  {number:3} {} -> {}\n", step.request, step.expected());
    }

    let step = &program.steps[index];
    report += &format!("  {index:3} {}\n", step.request);
    report += &format!("  original: {}\n", step.original);
    if let Some(intended) = &step.intended {
        report += &format!("  intended: {} (`{}`)\n", intended.answer, intended.name);
    }

    let Some(answer) = answer else { return report + "  mq:       no answer; the panic above says why\n" };
    report += &format!("  mq:       {answer}\n");
    add_places(&mut report, "", Some(step.expected()), Some(answer));
    report + &format!("If docs/use/differences.md allows mq's answer, run `{RENEW}`.\n")
}

/// Adds a line for each innermost value that differs, with its JSON pointer.
fn add_places(report: &mut String, pointer: &str, expected: Option<&Value>, mq: Option<&Value>) {
    match (expected, mq) {
        _ if expected == mq => {}
        (Some(Value::Array(expected)), Some(Value::Array(mq))) => {
            for index in 0..expected.len().max(mq.len()) {
                add_places(report, &format!("{pointer}/{index}"), expected.get(index), mq.get(index));
            }
        }
        (Some(Value::Object(expected)), Some(Value::Object(mq))) => {
            let unexpected = mq.keys().filter(|key| !expected.contains_key(*key));
            for key in expected.keys().chain(unexpected) {
                add_places(report, &format!("{pointer}/{key}"), expected.get(key), mq.get(key));
            }
        }
        _ => {
            let place = if pointer.is_empty() { "/" } else { pointer };
            let show = |value: Option<&Value>| value.map_or_else(|| "nothing".to_owned(), Value::to_string);
            *report += &format!("  at {place}: expected {}, mq has {}\n", show(expected), show(mq));
        }
    }
}
