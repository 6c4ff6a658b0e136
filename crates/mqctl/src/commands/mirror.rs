//! `mqctl mirror`: copies topics and the offsets of groups from Kafka, and reports the result.

use crate::{
    cli::mirror::Mirror,
    exit::{Exit, Incomplete},
    failure,
    json::{
        known,
        mirror::{self as json, GroupOutcome},
    },
    mirror::{self, Outcome, Partition},
    output::{counted, print_message},
    session::Session,
    table::{Table, or_dash},
};

pub(super) async fn run(session: &Session, args: &Mirror) -> anyhow::Result<Exit> {
    if let (Some(directory), Some(mq)) = (&args.rollback, &args.rollback_from) {
        let rollback = Box::pin(mirror::write_rollback(session, args, directory, mq)).await?;
        session.output.print(&rollback, |_| rollback_steps(args, &rollback))?;
        if !rollback.pending_groups.is_empty() {
            print_message(&format!(
                "warning: these groups read partitions that Kafka does not have, and may get no offsets there: {}; \
                 create the missing topics and partitions in Kafka, and repeat this command before you start MirrorMaker",
                rollback.pending_groups.join(", ")
            ));
        }
        if !rollback.denied_groups.is_empty() {
            print_message(&format!(
                "warning: Kafka does not show the offsets of these groups, so they get no safe offsets there: {}; allow \
                 the Kafka user to describe them, and repeat this command before you start MirrorMaker",
                rollback.denied_groups.join(", ")
            ));
        }
        return Ok(Exit::Ok);
    }

    let outcome = Box::pin(mirror::run(session, args)).await?;
    let summary = summary(args.dry_run, &outcome);
    session.output.print(&summary, |_| tables(&summary, args.verify))?;

    if let Some(acls) = &summary.acls {
        print_acls(session, acls, args);
    } else if args.verify && !args.acls {
        session.say("not compared: groups, and ACLs (see --acls)");
    }
    if summary.throttled_ms > 0 {
        session.say(&format!(
            "Kafka's quotas throttled the mirror for {} ms; see --rate-limit",
            summary.throttled_ms
        ));
    }
    if args.dry_run {
        session.say("nothing was copied: --dry-run");
    } else if outcome.is_interrupted && !args.verify {
        session
            .say("interrupted: records and groups may be behind Kafka; run the same command again to resume");
    }
    let missing = if args.follow || args.dry_run { Vec::new() } else { what_is_missing(&outcome) };
    missing.iter().for_each(|line| print_message(line));
    if args.follow || args.dry_run {
        outcome.omissions.iter().for_each(|line| print_message(&format!("warning: {line}")));
    }
    print_problems(&summary.problems);

    let is_cut_short = outcome.is_interrupted && !args.follow;
    let is_incomplete = is_cut_short || !missing.is_empty() || has_differences(args, &summary);
    match first_error(outcome) {
        Some(error) => Err(error.context(Incomplete)),
        None => Ok(if is_incomplete { Exit::Error } else { Exit::Ok }),
    }
}

/// Whether the ACLs or configs that the run was asked to copy or verify are not the same on both sides.
fn has_differences(args: &Mirror, summary: &json::Mirror) -> bool {
    if args.dry_run || args.follow {
        return false;
    }
    let acls_differ = summary.acls.as_ref().is_some_and(|acls| {
        !acls.skipped.is_empty() || (args.verify && (acls.added_count > 0 || !acls.only_in_mq.is_empty()))
    });
    let configs_differ =
        |topic: &json::Topic| !topic.configs_differing.is_empty() || topic.configs_error.is_some();
    acls_differ || (args.configs && summary.topics.iter().any(configs_differ))
}

/// Differences are printed despite `--quiet`.
fn print_acls(session: &Session, acls: &json::Acls, args: &Mirror) {
    let is_comparison = args.verify || args.follow;
    if is_comparison {
        session.say(&format!("both sides have {}", counted(acls.existing_count, "ACL")));
    } else {
        let verb = if args.dry_run { "would add" } else { "added" };
        let added = counted(acls.added_count, "ACL");
        session.say(&format!("{verb} {added}; mq already had {}", acls.existing_count));
    }
    mirror::acl_differences(acls, is_comparison).iter().for_each(|line| print_message(line));
}

fn rollback_steps(args: &Mirror, rollback: &json::Rollback) -> String {
    let json::Rollback { config_file, offsets_file, groups_file, included_topics, other_topics, .. } =
        rollback;
    let server = format!("--bootstrap-server {}", args.from.addresses().join(","));
    let topic = format!("{server} --topic mm2-offsets.mq.internal");
    let mut lines = vec![
        format!(
            "To copy the new records of {} back to Kafka, run:",
            counted(included_topics.len() as u64, "topic")
        ),
        format!("  kafka-topics.sh {topic} --create --config cleanup.policy=compact"),
        format!("  kafka-console-producer.sh {topic} --property parse.key=true < {offsets_file}"),
    ];
    if !rollback.new_groups.is_empty() {
        // Any client can choose a group's name, and the operator pastes this line into a shell.
        let option = |group: &String| format!("--group='{}'", group.replace('\'', r"'\''"));
        let groups = Vec::from_iter(rollback.new_groups.iter().map(option)).join(" ");
        lines.push(format!(
            "  kafka-consumer-groups.sh {server} --reset-offsets --from-file {groups_file} --execute {groups}"
        ));
    }
    lines.push(format!("  connect-mirror-maker.sh {config_file} --clusters kafka"));

    if !other_topics.is_empty() {
        lines.push(format!("Not copied back unless you name them: {}", other_topics.join(", ")));
    }
    lines.join("\n")
}

/// Prints a line for each topic. A single problem needs none, because it becomes the command's error.
fn print_problems(problems: &[json::Problem]) {
    if problems.len() == 1 {
        return;
    }
    for of_topic in problems.chunk_by(|one, next| one.topic.is_some() && one.topic == next.topic) {
        let error = &of_topic[0].failure.error;
        match of_topic.len() as u64 - 1 {
            0 => print_message(error),
            more => print_message(&format!("{error} ({} failed too)", counted(more, "other partition"))),
        }
    }
}

fn first_error(outcome: Outcome) -> Option<anyhow::Error> {
    let mut topics = outcome.topics.into_iter();
    let of_topic =
        topics.find_map(|topic| topic.error.or(topic.partitions.into_iter().find_map(|one| one.error)));
    of_topic.or(outcome.group_errors.into_iter().next()).or(outcome.acls.and_then(Result::err))
}

/// What a run that has come to its end could not copy. After the last run, clients must not move over without it.
fn what_is_missing(outcome: &Outcome) -> Vec<String> {
    let partitions = outcome.topics.iter().flat_map(|topic| &topic.partitions);
    let mut lines = outcome.omissions.clone();
    for Partition { topic, index, end_offset, is_held_back, groups, .. } in partitions {
        let name = &topic.name;
        if *is_held_back {
            lines.push(format!(
                "{name}/{index}: a transaction is open from offset {end_offset} on, and holds back all later records; run \
                 again when it has ended"
            ));
        }
        lines.extend(groups.iter().filter_map(|one| {
            let why = match one.outcome {
                GroupOutcome::HasMembers => "stop its members in mq, and run again",
                GroupOutcome::InvalidName => "mq does not allow its name",
                GroupOutcome::Forbidden => "this user needs the permission to read it in mq",
                _ => return None,
            };
            Some(format!("{name}/{index}: the offset of the group {:?} is not set; {why}", one.group))
        }));
    }
    lines
}

fn summary(dry_run: bool, outcome: &Outcome) -> json::Mirror {
    let mut summary = json::Mirror {
        dry_run,
        denied_groups: outcome.denied_groups.clone(),
        throttled_ms: outcome.throttled_total.as_millis() as u64,
        not_copied: outcome.not_copied.clone(),
        ..Default::default()
    };
    let mut note_problem = |topic: Option<&String>, partition, error: Option<&anyhow::Error>| {
        if let Some(error) = error {
            summary.failure.get_or_insert_with(|| failure(error));
            summary.problems.push(json::Problem {
                topic: topic.cloned(),
                partition,
                failure: failure(error),
            });
        }
    };

    for topic in &outcome.topics {
        let name = &topic.source.name;
        note_problem(Some(name), None, topic.error.as_ref());
        summary.topics.push(topic.summary.clone());
        for partition in &topic.partitions {
            note_problem(Some(name), Some(partition.index), partition.error.as_ref());
            let position = partition.target.position();
            summary.partitions.push(json::Partition {
                topic: name.clone(),
                partition: partition.index,
                copied_records: partition.copied_count,
                kafka_offset: position.kafka_offset,
                kafka_end_offset: partition.end_offset,
                mq_offset: position.mq_offset,
                offsets_preserved: partition.target.keeps_offsets(),
                verified_records: partition.verified_count,
            });
            summary.groups.extend_from_slice(&partition.groups);
        }
    }
    outcome.group_errors.iter().for_each(|error| note_problem(None, None, Some(error)));
    match &outcome.acls {
        Some(Ok(acls)) => summary.acls = Some(acls.clone()),
        Some(Err(error)) => note_problem(None, None, Some(error)),
        None => {}
    }
    summary.groups.sort_by(|one, other| one.group.cmp(&other.group));
    summary
}

fn tables(summary: &json::Mirror, is_verified: bool) -> String {
    let partitions = Table::of(&summary.partitions)
        .column("TOPIC", |one| &one.topic)
        .column("PARTITION", |one| one.partition)
        .column(if is_verified { "VERIFIED" } else { "COPIED" }, |one| {
            or_dash(if is_verified { one.verified_records } else { Some(one.copied_records) }.and_then(known))
        })
        .column("KAFKA OFFSET", |one| or_dash(known(one.kafka_offset)))
        .column("KAFKA END", |one| or_dash(known(one.kafka_end_offset)))
        .column("MQ OFFSET", |one| or_dash(known(one.mq_offset)))
        .text();
    if summary.groups.is_empty() {
        return partitions;
    }
    let groups = Table::of(&summary.groups)
        .column("GROUP", |one| &one.group)
        .column("TOPIC", |one| &one.topic)
        .column("PARTITION", |one| one.partition)
        .column("KAFKA OFFSET", |one| one.kafka_offset)
        .column("MQ OFFSET", |one| or_dash(one.mq_offset.and_then(known)))
        .column("OUTCOME", |one| match one.outcome {
            GroupOutcome::Set => "set",
            GroupOutcome::SetEarlier => "set; may read some records again",
            GroupOutcome::WouldSet => "would be set",
            GroupOutcome::Unchanged => "unchanged",
            GroupOutcome::MovedInMq => "left alone: it has moved in mq",
            GroupOutcome::HasMembers => "left alone: it has members in mq",
            GroupOutcome::InvalidName => "left out: mq does not allow the name",
            GroupOutcome::Forbidden => "left out: not authorized in mq",
        })
        .text();
    format!("{partitions}\n\n{groups}")
}
