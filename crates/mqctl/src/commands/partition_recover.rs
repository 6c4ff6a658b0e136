//! `mqctl partition recover`.

use mq_client::v1::{RecoverPartitionRequest, RecoverPartitionResponse, TopicPartition};

use crate::{cli::cluster::PartitionRecover, json, session::Session};

/// Says what would be lost before it asks.
pub(super) async fn run(session: &Session, args: PartitionRecover) -> anyhow::Result<()> {
    let PartitionRecover { give_up, dry_run, yes, .. } = args;
    let TopicPartition { topic, partition, .. } = args.partition.clone();
    let name = format!("{topic}/{partition}");
    let request = RecoverPartitionRequest {
        topic_partition: Some(args.partition),
        give_up,
        validate_only: true,
        expected_broker_id: 0,
    };
    let mut left = session.call(session.client.recover_partition(request.clone())).await?;
    consequences(&name, give_up, &left).iter().for_each(|line| session.say(line));
    if !dry_run {
        let question = match give_up {
            true => format!("Give up {name} with all its records? That cannot be undone."),
            false => format!("Recover {name} from broker {}? That cannot be undone.", left.broker_id),
        };
        session.confirm(&question, yes, "nothing was given up")?;
        let request =
            RecoverPartitionRequest { validate_only: false, expected_broker_id: left.broker_id, ..request };
        left = session.call(session.client.recover_partition(request)).await?;
        session.say(&format!(
            "{name} continues from broker {}; its other replicas are added automatically. If that copy is marked as lost, \
             `mqctl explain partition {name}` shows how to repair it",
            left.broker_id
        ));
    }
    let RecoverPartitionResponse { broker_id, high_watermark, next_offset, given_up } = left;
    session.output.print_json(&json::RecoveredPartition {
        dry_run,
        topic,
        partition,
        broker_id,
        high_watermark,
        next_offset,
        given_up: json::converted(given_up),
    })
}

fn consequences(name: &str, give_up: bool, left: &RecoverPartitionResponse) -> Vec<String> {
    let RecoverPartitionResponse { broker_id, high_watermark, next_offset, given_up } = left;
    let is_coordinator = name.starts_with("@groups/");
    let how =
        if give_up { "begin again, empty".to_owned() } else { format!("continue from broker {broker_id}") };
    let loss = match (is_coordinator, give_up) {
        (true, true) => {
            "its groups lose their committed offsets, and its transactions are aborted".to_owned()
        }
        (true, false) => {
            "its groups may lose their latest commits, and its open transactions are aborted".to_owned()
        }
        (false, true) => "all its records are lost".to_owned(),
        (false, false) => {
            format!("acknowledged records from offset {next_offset} on are lost, if there were any")
        }
    };
    let mut lines = vec![format!("{name} would {how}: {loss}")];
    lines.extend(
        given_up
            .iter()
            .map(|it| format!("the replica on broker {} is given up: {}", it.broker_id, it.reason)),
    );
    lines.push("the files of these replicas are kept, in quarantine/ on their brokers".to_owned());
    if !is_coordinator {
        lines.push(format!(
            "offsets from {next_offset} on are used again. Groups are rewound to offset {high_watermark} automatically; \
             consumers that store their own offsets must be rewound to it"
        ));
    }
    lines
}
