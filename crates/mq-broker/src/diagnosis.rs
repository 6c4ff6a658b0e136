//! The problems of the whole cluster, and why one partition is stuck. Both follow from a [`Survey`] alone.
//!
//! One cause gives one finding, however many partitions it affects. `quorum` has the problems of a single quorum, and
//! `health` those that only a broker itself can see. `group` explains a consumer group.

mod group;
pub(crate) mod health;
pub(crate) mod held_back;
mod quorum;
pub(crate) mod recent_cuts;
pub(crate) mod stop_check;
pub(crate) mod survey;

use crate::diagnosis::survey::Survey;
use mq_controller::Racks;
use mq_model::image::{Drain, PartitionInfo, Topic};
use mq_node::REPORT_WAIT;
use mq_node::health::{CONTROLLER, Finding, Severity, broker_subject, partition_subject};
use mq_types::{BrokerId, FindingCode};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// How many findings of one code are listed. One more finding counts the rest.
const FINDINGS_PER_CODE_MAX: usize = 10;
/// How many of its partitions a finding names.
const PARTITIONS_NAMED_MAX: usize = 3;
/// Stands for the partition in a command, until the finding is known to be about one partition only.
const ANY_PARTITION: &str = "TOPIC/N";

impl Survey {
    /// All problems, the worst first. The survey must have the findings of the brokers, and all quorums.
    pub(crate) fn health(&self) -> Vec<Finding> {
        let mut findings = self.broker_findings();
        findings.extend(self.controller_finding());
        let live =
            self.image.names.values().map(|id| &self.image.topics[id]).chain(&self.image.coordinators_topic);
        let partitions =
            live.flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
        findings.extend(merge(
            partitions.flat_map(|(topic, partition)| self.partition_findings(topic, partition)),
        ));
        findings.extend(self.rack_findings());
        findings.extend(self.level_finding());
        let mut findings =
            shorten(findings, "cluster", "`mqctl explain partition` shows all findings for one partition");
        findings.sort_by_key(|finding| Reverse(finding.severity));
        findings
    }

    /// The problems of a partition, and then those of its brokers. The survey must have the findings of the brokers,
    /// the partition, and quorum 0.
    pub(crate) fn explain(&self, topic: &Topic, partition: &PartitionInfo) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.partition_findings(topic, partition).iter().map(with_name));
        let mut subjects: Vec<_> = partition.assignment.ids().map(|id| broker_subject(id.broker())).collect();
        subjects.push(partition_subject(topic, partition));
        let mut causes = self.broker_findings();
        // Only replicas that are created, moved or replaced need the controller.
        if !findings.is_empty() && self.controller().leader.is_none() {
            subjects.push(CONTROLLER.to_owned());
            causes.extend(self.controller_finding());
        }
        causes.retain(|finding| subjects.contains(&finding.subject));
        causes.sort_by_key(|finding| Reverse(finding.severity));
        findings.extend(causes);
        findings.extend(self.lag_findings(topic, partition));
        findings
    }

    /// The brokers that are down or drained, and everything that the brokers have reported.
    fn broker_findings(&self) -> Vec<Finding> {
        let reported = self.reports.values().flat_map(|report| report.findings.iter().cloned());
        let (links, own): (Vec<_>, Vec<_>) =
            reported.partition(|finding| finding.code == FindingCode::PeerUnreachable.name());
        let mut findings = Vec::new();
        for &broker in self.image.brokers.keys() {
            let subject = broker_subject(broker);
            let links: Vec<_> = links.iter().filter(|link| link.subject == subject).cloned().collect();
            if self.reports.contains_key(&broker) || (1..self.reports.len()).contains(&links.len()) {
                // Somebody reaches the broker, so the fault lies in the network or in an address.
                findings.extend(links);
            } else {
                findings.push(self.down_finding(broker, &links));
            }
            findings.extend(self.drain_finding(broker));
        }
        // Every broker reports the same cuts.
        let (cuts, own): (Vec<_>, Vec<_>) =
            own.into_iter().partition(|finding| finding.code == FindingCode::LogWasCut.name());
        findings.extend(own);
        findings.extend(cuts.into_iter().next());
        findings
    }

    /// The finding for a broker that has not answered. `links` are the complaints of all others, or of none.
    fn down_finding(&self, broker: BrokerId, links: &[Finding]) -> Finding {
        let subject = broker_subject(broker);
        let Some(first) = links.iter().min_by_key(|link| link.since_ms) else {
            let message = format!(
                "it has not answered within {} ms: it is starting, paused or overloaded; see its log",
                REPORT_WAIT.as_millis()
            );
            return Finding::new(Severity::Warning, FindingCode::BrokerSilent, subject, message);
        };
        let mut message = format!("{}; start it or check the network", first.message);
        if self.controller().leader.is_some() {
            message += &format!("; if it is permanently lost, `mqctl cluster remove {broker}`");
        }
        Finding::new(Severity::Error, FindingCode::BrokerDown, subject, message).since(first.since_ms)
    }

    fn drain_finding(&self, broker: BrokerId) -> Option<Finding> {
        let state = match self.image.drained.get(&broker)? {
            _ if self.image.leaving.contains(&broker) => {
                "it will be removed as soon as its Raft groups no longer need it"
            }
            Drain::Leaders => "it is drained of leadership",
            Drain::Replicas => "it is drained of replicas",
        };
        let message = format!("{state}; `mqctl cluster undrain {broker}` returns it to service");
        Some(Finding::new(Severity::Info, FindingCode::BrokerDrained, broker_subject(broker), message))
    }

    /// The quorums that one rack would take with it. A partition is listed as moving once the controller has found a place.
    fn rack_findings(&self) -> Vec<Finding> {
        let racks = Racks::of(&self.image);
        let finding = |rack: &str, subject: String| {
            let message = format!(
                "the majority is lost if rack {rack:?} fails; the controller fixes this when a broker in another rack can \
                 take a replica"
            );
            Finding::new(Severity::Warning, FindingCode::RackCrowded, subject, message)
        };
        let voters = Vec::from_iter(self.image.controller_voters().iter().map(|voter| voter.broker()));
        let controller = racks.crowded(&voters).map(|rack| finding(rack, CONTROLLER.to_owned()));
        let live = self.image.partitions().filter(|(topic, _)| self.image.is_maintained(topic));
        let partitions = live.filter_map(|(topic, partition)| {
            let rack = racks.crowded(&partition.assignment.brokers())?;
            Some(finding(rack, partition_subject(topic, partition)))
        });
        controller.into_iter().chain(merge(partitions)).collect()
    }

    fn level_finding(&self) -> Option<Finding> {
        let level = self.image.level;
        let supported = self.image.brokers.values().map(|info| info.levels.newest).min()?;
        let message = format!(
            "the cluster has level {level}, and all brokers support level {supported}; once you no longer need to roll \
             back to the older version, `mqctl cluster raise-level` finalizes the upgrade"
        );
        (supported > level)
            .then(|| Finding::new(Severity::Info, FindingCode::LevelCanBeRaised, "cluster", message))
    }
}

/// Puts the partition's name into the command that a finding advises.
fn with_name(finding: &Finding) -> Finding {
    Finding { message: finding.message.replace(ANY_PARTITION, &finding.subject), ..finding.clone() }
}

/// Makes one finding of those that say the same about several partitions.
fn merge(findings: impl Iterator<Item = Finding>) -> impl Iterator<Item = Finding> {
    let mut by_message: BTreeMap<String, Vec<Finding>> = BTreeMap::new();
    for finding in findings {
        by_message.entry(finding.message.clone()).or_default().push(finding);
    }
    by_message.into_iter().map(|(message, same)| {
        if let [only] = same.as_slice() {
            return with_name(only);
        }
        let named: Vec<_> = same.iter().take(PARTITIONS_NAMED_MAX).map(|one| one.subject.as_str()).collect();
        let more = if same.len() > named.len() { ", …" } else { "" };
        Finding {
            subject: format!("{} partitions", same.len()),
            message: format!("{}{more}: {message}", named.join(", ")),
            since_ms: same.iter().filter_map(|one| one.since_ms).min(),
            ..same[0].clone()
        }
    })
}

/// Keeps the first findings of each code and severity, and counts the others in a finding about `subject`.
fn shorten(mut findings: Vec<Finding>, subject: &str, where_to_look: &str) -> Vec<Finding> {
    let mut counts: BTreeMap<(String, Severity), usize> = BTreeMap::new();
    findings.retain(|finding| {
        let count = counts.entry((finding.code.clone(), finding.severity)).or_default();
        *count += 1;
        *count <= FINDINGS_PER_CODE_MAX
    });
    for ((code, severity), count) in counts.into_iter().filter(|(_, count)| *count > FINDINGS_PER_CODE_MAX) {
        let message = format!("and {} more of this kind; {where_to_look}", count - FINDINGS_PER_CODE_MAX);
        findings.push(Finding { code, subject: subject.to_owned(), message, severity, since_ms: None });
    }
    findings
}

#[cfg(test)]
mod tests;
