//! What the pages mention without running it: the programs must still know those flags and configuration keys.

use super::page::{Block, Page};
use mq_tests::process::{program, scratch};
use std::collections::BTreeMap;
use std::process::{Command, Output};

#[test]
fn the_programs_accept_the_flags_of_every_command() {
    let mut pages_by_call = BTreeMap::new();
    for page in Page::all() {
        let in_blocks = page.blocks_in("console").flat_map(Block::steps).map(|step| step.command);
        let in_text = page.text.split('`').skip(1).step_by(2).map(str::to_owned);
        for call in in_blocks.chain(in_text).flat_map(|line| calls(&line)) {
            pages_by_call.insert(call, page.path.clone());
        }
    }
    assert!(!pages_by_call.is_empty());
    let refusals = pages_by_call
        .iter()
        .filter_map(|(call, path)| Some(format!("{path}: {}\n{}", call.join(" "), refusal(call)?)));
    let refusals = Vec::from_iter(refusals);
    assert!(refusals.is_empty(), "{}", refusals.join("\n"));
}

#[test]
fn an_unknown_flag_is_noticed() {
    let found = calls("sudo bin/mqctl topic create 'a | b' --parts 3 > out && mqd --seeds x # mqd --no");
    assert_eq!(
        found,
        [vec!["mqctl", "topic", "create", "a | b", "--parts", "3"], vec!["mqd", "--seeds", "x"]]
    );
    assert!(refusal(&found[0]).is_some_and(|refusal| refusal.contains("--parts")));
    assert_eq!(refusal(&found[1]), None);
}

#[test]
fn mqd_reads_every_configuration() {
    let directory = scratch();
    let file = directory.path().join("mqd.toml");
    for page in Page::all() {
        for block in page.blocks_in("toml") {
            std::fs::write(&file, block.lines.join("\n")).expect("the directory is ours");
            let mut mqd = Command::new(program("mqd"));
            mqd.env_clear().arg("--print-config").arg("--config").arg(&file);
            assert_eq!(complaint(&mqd.output().expect("mqd starts")), None, "{}", page.path);
        }
    }
}

/// Why the program refuses these arguments, if it does. It reads them in order, and stops at `--help`.
fn refusal(call: &[String]) -> Option<String> {
    let output = Command::new(program(&call[0])).env_clear().args(&call[1..]).arg("--help").output();
    complaint(&output.expect("the program starts"))
}

fn complaint(output: &Output) -> Option<String> {
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// The calls of `mqd` and `mqctl` with flags or subcommands in a line of shell, each as the program and its arguments.
fn calls(line: &str) -> Vec<Vec<String>> {
    let words = words(&line.replace("\\\n", " "));
    let uncommented = words.split(|word| word == "#").next().unwrap_or_default();
    let commands =
        uncommented.split(|word| ["|", "&&", ";", "&", ">", "2>", "2>>", "…"].contains(&word.as_str()));
    let call = |command: &[String]| {
        let start = command.iter().position(|word| program_name(word).is_some())?;
        // These take the name of a program as an argument.
        if command[..start]
            .iter()
            .any(|word| ["cargo", "install", "systemctl", "cp"].contains(&word.as_str()))
        {
            return None;
        }
        let name = program_name(&command[start])?.to_owned();
        Some(Vec::from_iter([name].into_iter().chain(command[start + 1..].iter().cloned())))
    };
    commands.filter_map(call).filter(|call| call.len() > 1).collect()
}

fn program_name(word: &str) -> Option<&str> {
    word.rsplit('/').next().filter(|name| ["mqd", "mqctl"].contains(name))
}

/// Splits at spaces outside single quotes and `$(…)`. A `;` is a word of its own.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut closing) = (Vec::new(), String::new(), None);
    for character in line.chars() {
        match (closing, character) {
            (Some(end), _) if character == end => closing = None,
            (None, '\'') => closing = Some('\''),
            (None, '(') => closing = Some(')'),
            (None, ' ' | '\n') => words.push(std::mem::take(&mut word)),
            (None, ';') => words.extend([std::mem::take(&mut word), ";".to_owned()]),
            _ => word.push(character),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}
