//! `mqd recover`: says what a new cluster of the surviving brokers would lack, asks, and makes this broker part of it.

use crate::cli::Recover;
use crate::serve::print;
use anyhow::{Context, bail, ensure};
use mq_broker::{Objection, RecoveryPlan, SurvivingBroker};
use mq_types::BrokerId;
use std::io::IsTerminal;
use std::os::unix::fs::MetadataExt;

/// Does what the flags ask for.
///
/// # Errors
/// The directory cannot be used, another broker still runs, or the operator has not agreed.
pub(crate) async fn run(flags: &Recover) -> anyhow::Result<()> {
    if let Ok(found) = std::fs::metadata(flags.data_dir.join("broker.meta")) {
        let (owner, user) = (found.uid(), rustix::process::geteuid().as_raw());
        ensure!(
            owner == user,
            "run this as the user {owner}, or the broker could not use the files that it makes"
        );
    }
    let survivor = SurvivingBroker::open(&flags.data_dir, &flags.descriptions)?;
    if let Some(file) = &flags.describe {
        std::fs::write(file, survivor.describe())
            .with_context(|| format!("could not write {}", file.display()))?;
        return print(&format!("Copy {} to all survivors, and leave this broker stopped.\n", file.display()));
    }
    let plan = survivor.plan()?;
    print(&account(&plan))?;
    let objections =
        if flags.copy { Vec::new() } else { survivor.objections(flags.tls_dir.as_deref()).await? };
    match (objections.is_empty(), flags.dry_run) {
        (true, true) => return Ok(()),
        (false, true) => return print(&format!("This would be refused: {}\n", refusal(&objections))),
        (false, false) => bail!("nothing was changed: {}", refusal(&objections)),
        (true, false) => {}
    }
    if !flags.yes {
        ask()?;
    }
    match flags.copy {
        true => survivor.recover_copy()?,
        false => survivor.recover()?,
    }
    let next = match (flags.copy, plan.given_up.is_empty()) {
        (true, _) => "Start it with other addresses and peer.seeds than the cluster that it was copied from.",
        (false, true) => "Start the survivors, and restart the clients.",
        (false, false) => {
            "Start the survivors first, and then the other brokers with new data directories and the same \
             peer.seeds. If their old directories turn up, move them away and keep them: they may have records that \
             this cluster lacks. Restart the clients."
        }
    };
    let repair = if plan.to_repair.is_empty() { "" } else { "Repair the logs that are listed above. " };
    print(&format!("This broker now belongs to the new cluster {}. {repair}{next}\n", plan.image.cluster_id))
}

fn refusal(objections: &[Objection]) -> String {
    let lines = Vec::from_iter(objections.iter().map(|objection| format!("  {objection}")));
    format!(
        "not all other brokers are gone.\n{}\nIf they are a majority, just start this broker. If not, stop them, and \
         make them survivors too (--describe). If this directory is a copy that is to become a cluster of its own, \
         add --copy.",
        lines.join("\n")
    )
}

fn account(plan: &RecoveryPlan) -> String {
    let mut text =
        format!("Survivors: {}\nGiven up: {}\n", list(plan.image.brokers.keys()), list(&plan.given_up));
    for loss in &plan.losses {
        text += &match loss.next_offset {
            Some(_) if loss.quorum.is_coordinator() => {
                format!("  {}: its groups may go back to older offsets\n", loss.partition)
            }
            None if loss.quorum.is_coordinator() => {
                format!("  {}: no usable copy is left; its groups lose their offsets\n", loss.partition)
            }
            Some(offset) => {
                format!("  {}: acknowledged records from offset {offset} on may be gone\n", loss.partition)
            }
            None => format!("  {}: no copy is left; it is recreated empty, at offset 0\n", loss.partition),
        };
    }
    for (partition, broker) in &plan.to_repair {
        text += &format!(
            "  {partition}: the longest copy, on broker {broker}, is corrupt or incomplete; after the recovery, run `mqctl \
             log repair DATA_DIR` there\n"
        );
    }
    if !plan.to_quarantine.is_empty() {
        text += "Replicas that the new cluster cannot use are kept in quarantine/.\n";
    }
    let losses = plan.losses.iter().filter(|loss| !loss.quorum.is_coordinator()).count();
    if losses > 0 && plan.image.coordinators_topic.is_some() {
        text += match plan.moves_groups_back() {
            true => {
                "Groups that have committed lost records are rewound to the end of the logs. Consumers that store their \
                 own offsets must be rewound manually, or they skip the new records that get those offsets.\n"
            }
            false => {
                "Groups that have committed lost records would skip the new records that get those offsets. Before \
                 producers write again, seek all offsets that `mqctl explain group` shows as out of range.\n"
            }
        };
    }
    let all = plan.image.partition_count();
    text + &format!(
        "{losses} of {all} partitions may lack records, and the last changes of topics may be undone.\n"
    )
}

fn list<'a>(brokers: impl IntoIterator<Item = &'a BrokerId>) -> String {
    let names = Vec::from_iter(brokers.into_iter().map(|broker| format!("broker {broker}")));
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

fn ask() -> anyhow::Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("nothing was changed; add --yes to skip the confirmation");
    }
    eprint!("This cannot be undone, and the abandoned brokers can never rejoin with their data. Type yes: ");
    let answer = std::io::stdin().lines().next().transpose().context("could not read the answer")?;
    ensure!(answer.is_some_and(|answer| answer.trim() == "yes"), "nothing was changed");
    Ok(())
}
