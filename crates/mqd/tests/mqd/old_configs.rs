//! Configurations of earlier versions keep working. The files in `old_configs/` are what `mqd --print-config` wrote in
//! the commits 7f92a4b (format 1) and 26c40ea (format 2), and are never edited.

use crate::config_run::{ConfigRun, line};
use crate::launch::{command, directory, start_command};
use mq_client::v1::CreateTopicRequest;
use mq_client::{Client, Options};

const FORMAT_1: &str = include_str!("old_configs/format-1.toml");
const FORMAT_2: &str = include_str!("old_configs/format-2.toml");
/// Under `limits`: the old name, the new name, and a value other than the default.
const RENAMED: [(&str, &str, &str); 4] = [
    ("answer_bytes_max", "response_bytes_max", "\"1MiB\""),
    ("answers_unread_max", "responses_unread_max", "\"7s\""),
    ("positions_max", "followed_partitions_max", "7"),
    ("answers_bytes_max", "responses_bytes_max", "\"2MiB\""),
];

fn variable(section: &str, key: &str) -> String {
    format!("MQ__{section}__{key}").to_uppercase()
}

#[tokio::test]
async fn the_printed_files_start_a_broker_with_one_warning_for_each_old_name() {
    for (file, renamed) in [(FORMAT_1, &RENAMED[..]), (FORMAT_2, &[])] {
        let directory = directory();
        let path = directory.path().join("mqd.toml");
        std::fs::write(&path, file).unwrap();
        let mut command = command(directory.path());
        command.arg("--config").arg(path);
        let mqd = start_command(directory.path(), command);

        let client = Client::connect([mqd.grpc.to_string()], Options::default()).await.unwrap();
        client
            .create_topic(CreateTopicRequest { topic: "t".to_owned(), ..Default::default() })
            .await
            .unwrap();

        let log = mqd.log();
        let warnings = Vec::from_iter(log.lines().filter(|line| line.contains("old name")));
        assert_eq!(warnings.len(), renamed.len(), "{log}");
        for (warning, (old, new, _)) in warnings.iter().zip(renamed) {
            assert!(warning.contains("WARN") && warning.contains(old) && warning.ends_with(new), "{warning}");
        }
    }
}

#[test]
fn every_key_of_the_printed_files_keeps_its_value_also_as_a_variable() {
    for file in [FORMAT_1, FORMAT_2] {
        let (mut run, mut expected) = (ConfigRun::print(), Vec::new());
        for (section, keys) in file.parse::<toml::Table>().unwrap() {
            for (key, value) in keys.as_table().unwrap() {
                let text = match value {
                    toml::Value::String(text) => text.clone(),
                    toml::Value::Array(all) => {
                        Vec::from_iter(all.iter().map(|one| one.as_str().unwrap())).join(",")
                    }
                    other => other.to_string(),
                };
                let name = variable(&section, key);
                run = run.env(&name, &text);
                let new = RENAMED.iter().find(|(old, ..)| old == key).map_or(key.as_str(), |(_, new, _)| new);
                expected.push((section.clone(), new.to_owned(), format!("{new} = {value} # {name}")));
            }
        }
        let (printed, _) = run.accepted_with_warnings();
        assert!(expected.len() > 40, "{expected:?}");
        for (section, key, expected) in expected {
            assert_eq!(line(&printed, &section, &key), expected);
        }
    }
}

#[test]
fn a_configured_catch_up_rate_remains_a_limit_unless_adaptation_is_requested() {
    let throttled = || ConfigRun::print().file("peer.catch_up_bytes_per_second = \"32MiB\"");
    for (run, expected) in [
        (ConfigRun::print(), "= true"),
        (throttled(), "= false"),
        (throttled().env("MQ__PEER__CATCH_UP_ADAPTIVE", "true"), "= true"),
    ] {
        let printed = run.accepted();
        assert!(line(&printed, "peer", "catch_up_adaptive").contains(expected), "{printed}");
    }
}

#[test]
fn an_old_name_sets_the_new_key_and_names_it() {
    for (old, new, value) in RENAMED {
        let is_old = format!("limits.{old} is an old name, which still works; the new one is");
        let run = ConfigRun::print().file(&format!("[limits]\n{old} = {value}\n"));
        let (printed, said) = run.accepted_with_warnings();
        assert_eq!(line(&printed, "limits", new), format!("{new} = {value} # mqd.toml:2"));
        assert_eq!(said, format!("mqd: mqd.toml:2: {is_old} limits.{new}\n"));
        ConfigRun::check().file(&printed).accepted();

        let [old_variable, new_variable] = [old, new].map(|key| variable("limits", key));
        let (printed, said) =
            ConfigRun::print().env(&old_variable, value.trim_matches('"')).accepted_with_warnings();
        assert_eq!(line(&printed, "limits", new), format!("{new} = {value} # {old_variable}"));
        assert_eq!(said, format!("mqd: {old_variable}: {is_old} {new_variable} (limits.{new})\n"));
    }
}

#[test]
fn both_names_in_one_source_are_refused_and_in_two_the_stronger_source_wins() {
    let (old, new) = ("MQ__LIMITS__POSITIONS_MAX", "MQ__LIMITS__FOLLOWED_PARTITIONS_MAX");
    let both = "limits.positions_max is the old name of limits.followed_partitions_max, which";
    let said =
        ConfigRun::check().file("[limits]\nfollowed_partitions_max = 1\npositions_max = 2\n").refused();
    assert_eq!(said, format!("mqd: mqd.toml:3: {both} mqd.toml:2 sets too; remove the old one\n"));
    let said = ConfigRun::check().env(old, "1").env(new, "2").refused();
    assert_eq!(said, format!("mqd: {old}: {both} {new} sets too; remove the old one\n"));

    for (in_file, name) in [("positions_max", new), ("followed_partitions_max", old)] {
        let run = ConfigRun::print().file(&format!("limits.{in_file} = 1")).env(name, "2");
        let (printed, _) = run.accepted_with_warnings();
        assert_eq!(
            line(&printed, "limits", "followed_partitions_max"),
            format!("followed_partitions_max = 2 # {name}")
        );
    }
}

#[test]
fn a_bad_value_is_reported_under_the_name_that_was_written() {
    let said = ConfigRun::check().file("limits.positions_max = 0").refused();
    assert!(said.starts_with("mqd: mqd.toml:1: limits.positions_max is the number 0; expected"), "{said}");
}
