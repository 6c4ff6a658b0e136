//! An operator who does what the brokers and the tools advise, and nothing else.

use super::{CREATE_TOPIC, GROUP, PARTITIONS_COUNT, ask, said};
use mq_tests::cluster::Cluster;
use mq_tests::secured::{mqctl, stdout};
use mq_wait::{require, wait_for};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// More steps than this mean that the advice leads in a circle. Three unreadable journals take the most: six to start the
/// brokers, six to repair them, and for each of twelve logs one recovery and two quarantined copies.
const STEPS_MAX_COUNT: usize = 48;

pub(super) struct Operator<'a> {
    cluster: &'a mut Cluster,
    /// Where files are moved away to.
    attic: tempfile::TempDir,
    /// The files that an error may name.
    damaged: Vec<PathBuf>,
    /// The advice that was followed.
    pub(super) steps: Vec<String>,
    /// The output of `mqctl log dump --records`, which has yet to be produced.
    rescued: String,
}

/// The arguments of the first `mqctl` command in a text that begins with these words.
fn advised<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    text.split('`').filter_map(|part| part.strip_prefix("mqctl ")).find(|command| command.starts_with(words))
}

fn number_after(text: &str, words: &str) -> Option<usize> {
    text.split_once(words)?.1.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

impl<'a> Operator<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, damaged: Vec<PathBuf>) -> Operator<'a> {
        let attic = tempfile::tempdir_in(cluster.scratch_path(".")).expect("it is writable");
        Operator { cluster, attic, damaged, steps: Vec::new(), rescued: String::new() }
    }

    /// Starts the brokers, and works until every partition takes records.
    pub(super) fn bring_up(&mut self) {
        loop {
            let steps_count = self.steps.len();
            assert!(steps_count <= STEPS_MAX_COUNT, "the advice does not end: {:#?}", self.steps);
            wait_for(|| {
                self.attend_to_brokers();
                let attended = self.attend_to_health();
                if self.steps.len() > steps_count { Ok(()) } else { attended }
            });
            if self.steps.len() == steps_count {
                break;
            }
        }

        if !ask(self.cluster, "topic describe t").status.success() {
            stdout(&ask(self.cluster, CREATE_TOPIC));
        }
        let file = self.attic.path().join("rescued");
        let probes = (0..PARTITIONS_COUNT).map(|it| format!("{{\"partition\":{it},\"value\":\"probe\"}}\n"));
        fs::write(&file, String::from_iter(probes) + &self.rescued).expect("it is writable");
        stdout(&ask(self.cluster, &format!("produce t -f json --keep-partitions --file {}", file.display())));
    }

    fn attend_to_brokers(&mut self) {
        for broker in 0..self.cluster.count() {
            if self.cluster.has_ended(broker) {
                let log = self.cluster.log(broker);
                let refusal = log.lines().rfind(|line| line.starts_with("mqd: "));
                assert!(!log.contains("panicked"), "{log}");
                self.follow_refusal(broker, refusal.expect("it says why"));
            }
            if !self.cluster.is_started(broker) {
                self.cluster.start(broker);
            }
        }
    }

    fn follow_refusal(&mut self, broker: usize, refusal: &str) {
        self.steps.push(refusal.to_owned());
        let dir = self.cluster.data_dir(broker).to_owned();
        let is_alone = self.cluster.count() == 1;

        if refusal.contains("(os error") || (is_alone && refusal.contains("move only this file away")) {
            self.move_named_file(&dir, refusal);
        } else if refusal.contains("start the other brokers first") {
            wait_for(|| {
                require(ask(self.cluster, "healthcheck").status.success(), "the others are not ready")
            });
        } else if advised(refusal, "log repair").is_some() {
            self.repair(broker);
        } else {
            self.replace_directory(&dir, refusal);
        }
    }

    fn move_named_file(&mut self, dir: &Path, error: &str) {
        let is_named = |file: &&PathBuf| {
            let name = file.strip_prefix(dir).ok().and_then(Path::to_str);
            file.exists() && name.is_some_and(|name| error.contains(name))
        };
        let file = self.damaged.iter().find(is_named).cloned();
        self.move_away(&file.unwrap_or_else(|| panic!("no file is named: {error}")));
    }

    fn replace_directory(&mut self, dir: &Path, advice: &str) {
        assert!(advice.contains("move") && advice.contains("away"), "there is no advice: {advice}");
        if self.cluster.count() == 1 {
            let dump = advised(advice, "log dump").unwrap_or_else(|| panic!("no record is saved: {advice}"));
            self.rescue(&dump.replace("DIR", &dir.to_string_lossy()));
        }
        self.move_away(dir);
    }

    /// Follows the most urgent advice. The error says what is still wrong.
    fn attend_to_health(&mut self) -> Result<(), String> {
        let findings = self.findings("cluster health")?;
        let message_with = |words: &str| findings.iter().map(|it| &it.message).find(|it| it.contains(words));

        if message_with("the majority is lost permanently").is_some() {
            let partitions = (0..PARTITIONS_COUNT).map(|number| format!("t/{number}"));
            let coordinators = (0..8).map(|number| format!("@groups/{number}"));
            for partition in partitions.chain(coordinators).chain(["later/0".to_owned()]) {
                self.recover_if_advised(&partition)?;
            }
        } else if let Some(advice) = message_with("`mqctl log repair") {
            self.steps.push(advice.clone());
            let broker = number_after(advice, "broker ").expect("it names the broker") - 1;
            self.cluster.stop(broker);
            self.repair(broker);
        } else {
            for dump in findings.iter().filter_map(|finding| advised(&finding.message, "log dump")) {
                self.rescue(dump);
                self.move_away(Path::new(dump.split(' ').nth(2).expect("it names a path")));
            }
        }

        let open = findings.iter().find(|finding| finding.needs_attention);
        open.map_or(Ok(()), |finding| Err(format!("{} after {:#?}", finding.message, self.steps)))
    }

    fn recover_if_advised(&mut self, partition: &str) -> Result<(), String> {
        for Finding { message, .. } in self.findings(&format!("explain partition {partition}"))? {
            let is_due = message.contains("lost permanently") && !message.contains("First start the brokers");
            if let Some(command) = advised(&message, "partition recover").filter(|_| is_due) {
                self.confirm(command)?;
            }
        }
        Ok(())
    }

    fn confirm(&mut self, command: &str) -> Result<(), String> {
        let ran = ask(self.cluster, &format!("{command} --yes"));
        require(ran.status.success(), said(&ran))?;
        self.steps.push(said(&ran));
        Ok(())
    }

    /// Repairs a stopped broker, and follows the advice on the logs that a repair leaves as they are.
    fn repair(&mut self, broker: usize) {
        let dir = self.cluster.data_dir(broker).to_owned();
        let plan = said(&mqctl(&format!("log repair {} --dry-run", dir.display())));
        self.steps.push(plan.clone());
        if plan.contains("(os error") {
            self.move_named_file(&dir, &plan);
            return self.repair(broker);
        }
        if let Some(hopeless) = plan.lines().find(|line| line.contains("Keep the data directory")) {
            return self.replace_directory(&dir, hopeless);
        }
        plan.lines().filter_map(|line| advised(line, "log dump")).for_each(|dump| self.rescue(dump));
        mqctl(&format!("log repair {} --yes", dir.display()));

        self.cluster.start(broker);
        for command in plan.split("\nquorum ").filter_map(|replica| {
            let (_, name) = replica.split_once("): ")?.0.split_once('(')?;
            Some(advised(replica, "partition recover")?.replace("TOPIC/N", name))
        }) {
            wait_for(|| self.confirm(&command));
        }
    }

    fn rescue(&mut self, dump: &str) {
        let ran = mqctl(dump);
        if dump.contains("--records") {
            self.rescued += &String::from_utf8_lossy(&ran.stdout);
        }
    }

    fn move_away(&mut self, path: &Path) {
        self.steps.push(format!("moved {} away", path.display()));
        fs::rename(path, self.attic.path().join(self.steps.len().to_string())).expect("it exists");
    }

    fn findings(&self, command: &str) -> Result<Vec<Finding>, String> {
        let ran = ask(self.cluster, &format!("{command} -o json -X request.timeout.ms=5000"));
        let report: Value = serde_json::from_slice(&ran.stdout).map_err(|_| said(&ran))?;
        Ok(report["findings"].as_array().ok_or_else(|| said(&ran))?.iter().map(Finding::of).collect())
    }

    /// The keys of all records. Continues after each corrupt range, as its error advises.
    pub(super) fn read_keys(&mut self) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for partition in 0..PARTITIONS_COUNT {
            let mut from = "start".to_owned();
            wait_for(|| {
                let ran = ask(self.cluster, &format!("consume t -p {partition} -o {from}:end -f %k\\n"));
                keys.extend(String::from_utf8_lossy(&ran.stdout).lines().map(str::to_owned));
                if let Some(offset) = number_after(&said(&ran), "corrupt at offset ") {
                    let last = number_after(&said(&ran), &format!("offsets {offset} to ")).unwrap_or(offset);
                    from = (last + 1).to_string();
                    self.steps.push(said(&ran));
                }
                require(ran.status.success(), said(&ran))
            });
        }
        keys
    }

    /// The group's offset in t/0.
    pub(super) fn committed_offset(&self) -> Option<u64> {
        let described = ask(self.cluster, &format!("group describe {GROUP} -o json"));
        serde_json::from_slice::<Value>(&described.stdout).ok()?["partitions"][0]["committed_offset"].as_u64()
    }
}

struct Finding {
    message: String,
    needs_attention: bool,
}

impl Finding {
    /// Warnings about the machine do not count, and neither do corrupt records, which only keep readers from getting them.
    fn of(finding: &Value) -> Finding {
        let [code, severity, message] =
            ["code", "severity", "message"].map(|it| finding[it].as_str().expect("text"));
        let is_serious = severity == "error" || code.contains("REPLICA") || code.starts_with("BROKER_");
        let is_corruption = code == "DAMAGED_REPLICA" || message.contains("has a damaged replica");
        Finding { message: message.to_owned(), needs_attention: is_serious && !is_corruption }
    }
}
