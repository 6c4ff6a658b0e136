//! `mqctl cluster drain`, `undrain`, `remove`, `rebalance` and `raise-level`.

use mq_client::{Client, ClientError, v1};

use super::change::{Progress, follow, progress_of};
use crate::{
    cli::cluster::{
        BrokerChoice, ClusterDrain, ClusterRaiseLevel, ClusterRemove, ClusterUndrain, SlowChange,
    },
    exit::usage,
    json,
    output::counted,
    session::Session,
};

/// `cluster drain`.
pub(super) async fn drain(session: &Session, args: ClusterDrain) -> anyhow::Result<()> {
    let ClusterDrain { broker, leaders_only, change } = args;
    let broker_id = chosen_id(session, broker).await?;
    let request = v1::DrainBrokerRequest { broker_id, leaders_only, validate_only: change.dry_run };
    let moves = json::converted(session.call(session.client.drain_broker(request)).await?);
    let what = if leaders_only { "leadership" } else { "replicas" };
    let action = format!("move all {what} away from broker {broker_id}");
    follow(session, change, &action, &moves, async || match leaders_only {
        true => leadership_left(session, broker_id).await,
        false => replicas_left(session, broker_id, &moves).await,
    })
    .await
}

async fn replicas_left(session: &Session, id: i32, moves: &[json::Move]) -> Result<Progress, ClientError> {
    let result =
        format!("broker {id} has no replicas; mqctl cluster remove {id} takes it out of the cluster");
    let progress = progress_of(session, moves, &result).await?;
    // Earlier moves and topics in the trash may still have replicas on the broker.
    let brokers = session.client.describe_cluster(&[]).await?.brokers;
    let left = brokers.iter().find(|broker| broker.broker_id == id).map_or(0, |broker| broker.replica_count);
    Ok(match progress {
        Progress::Done(_) if left > 0 => {
            Progress::Left(format!("broker {id} still has {}", counted(left, "replica")))
        }
        progress => progress,
    })
}

/// Leadership is drained when the broker leads only quorums that have no other voter, and the other voters are in sync
/// wherever enough of them run to do without it.
async fn leadership_left(session: &Session, id: i32) -> Result<Progress, ClientError> {
    let listed = session.client.list_partitions(v1::ListPartitionsRequest::default()).await?;
    let cluster = session.client.describe_cluster(&[]).await?;
    let is_up = |id| {
        cluster.brokers.iter().any(|broker| broker.broker_id == id && broker.state() == v1::BrokerState::Up)
    };
    // A damaged replica is never in sync, but counts for a majority.
    let keeps_up = |voter: &&v1::Replica| voter.keeps_up;
    let (mut led, mut catching_up, mut dependent) = (0_u64, 0_u64, 0_u64);
    for partition in listed.iter().filter_map(|status| status.partition.as_ref()) {
        let voters = || partition.replicas.iter().filter(|replica| replica.voter);
        if !voters().any(|voter| voter.broker_id == id) {
            continue;
        }
        let others = || voters().filter(|voter| voter.broker_id != id && is_up(voter.broker_id));
        let majority = voters().count() / 2 + 1;
        led += u64::from(partition.leader_id == id && voters().count() > 1);
        if others().count() < majority {
            dependent += 1;
        } else if others().filter(keeps_up).count() < majority {
            // Also during a transfer, and until the new leader has heard from its followers.
            catching_up += 1;
        }
    }
    if led > 0 {
        return Ok(Progress::Left(format!("broker {id} still leads {}", counted(led, "partition"))));
    }
    if catching_up > 0 {
        let partitions = counted(catching_up, "partition");
        return Ok(Progress::Left(format!("the other replicas of {partitions} are not in sync yet")));
    }
    let voters = || cluster.brokers.iter().filter(|broker| broker.controller_voter);
    if cluster.controller_leader_id == id && voters().count() > 1 {
        return Ok(Progress::Left(format!("broker {id} still leads the controller")));
    }
    let others_up =
        voters().filter(|voter| voter.broker_id != id && voter.state() == v1::BrokerState::Up).count();
    let state = match dependent {
        0 if 2 * others_up <= voters().count() => {
            "leads no partition, but the controller would stop with it".to_owned()
        }
        0 => "leads no partition".to_owned(),
        _ => {
            format!("has handed over what it can, but {} would stop with it", counted(dependent, "partition"))
        }
    };
    Ok(Progress::Done(format!("broker {id} {state}; mqctl cluster undrain {id} lets it lead again")))
}

/// `cluster undrain`.
pub(super) async fn undrain(session: &Session, args: ClusterUndrain) -> anyhow::Result<()> {
    let (broker_id, dry_run) = (chosen_id(session, args.broker).await?, args.dry_run);
    let brokers = session.call(session.client.describe_cluster(&[])).await?.brokers;
    let before = brokers.iter().find(|broker| broker.broker_id == broker_id).map(v1::Broker::drain);
    let stays = before == Some(v1::Drain::Replicas) && args.leaders_only;
    if !stays {
        let request = v1::UndrainBrokerRequest { broker_id, validate_only: dry_run };
        session.call(session.client.undrain_broker(request)).await?;
    }
    session.say(&match before.unwrap_or_default() {
        v1::Drain::Unspecified => format!("broker {broker_id} is not drained"),
        _ if stays => format!("broker {broker_id} stays drained of replicas"),
        _ if dry_run => format!("would undrain broker {broker_id}"),
        v1::Drain::Leaders => format!("undrained broker {broker_id}; its leadership returns automatically"),
        v1::Drain::Replicas => {
            format!("undrained broker {broker_id}; mqctl cluster rebalance moves replicas back to it")
        }
    });
    session.output.print_json(&json::Change { dry_run, complete: !dry_run, moves: &[] })
}

pub(super) async fn chosen_id(session: &Session, choice: BrokerChoice) -> anyhow::Result<i32> {
    match (choice.id, session.given_endpoints.as_slice()) {
        (Some(id), _) => Ok(id),
        (None, [endpoint]) => {
            Ok(session.call(Client::describe_broker(endpoint, session.client.options())).await?.broker_id)
        }
        (None, _) => Err(usage("--self needs a single address in --brokers")),
    }
}

/// `cluster remove`. The request is checked first, so that nobody is asked to confirm what would be refused.
pub(super) async fn remove(session: &Session, args: ClusterRemove) -> anyhow::Result<()> {
    let broker_id = args.broker;
    let remove = async |validate_only| {
        session.call(session.client.remove_broker(v1::RemoveBrokerRequest { broker_id, validate_only })).await
    };
    let mut moves = json::converted(remove(true).await?);
    if !args.change.dry_run {
        let replicas = counted(moves.len() as u64, "replica");
        let question =
            format!("Remove broker {broker_id} with {replicas} permanently? It cannot return with its data.");
        session.confirm(&question, args.yes, "nothing was removed")?;
        moves = json::converted(remove(false).await?);
    }
    let progress = async || removal_left(session, broker_id, &moves).await;
    follow(session, args.change, &format!("remove broker {broker_id}"), &moves, progress).await
}

async fn removal_left(session: &Session, id: i32, moves: &[json::Move]) -> Result<Progress, ClientError> {
    if session.client.describe_cluster(&[]).await?.brokers.iter().all(|broker| broker.broker_id != id) {
        return Ok(Progress::Done(format!("broker {id} is removed")));
    }
    Ok(match replicas_left(session, id, moves).await? {
        Progress::Done(_) => Progress::Left(format!("broker {id} is leaving the controller")),
        left => left,
    })
}

/// `cluster rebalance`.
pub(super) async fn rebalance(session: &Session, change: SlowChange) -> anyhow::Result<()> {
    let request = v1::RebalanceRequest { validate_only: change.dry_run };
    let moves = json::converted(session.call(session.client.rebalance(request)).await?);
    if moves.is_empty() {
        session.say("nothing to move");
        let dry_run = change.dry_run;
        return session.output.print_json(&json::Change { dry_run, complete: !dry_run, moves: &[] });
    }
    let partitions = counted(moves.len() as u64, "partition");
    let (action, result) = (format!("move {partitions}"), format!("moved {partitions}"));
    follow(session, change, &action, &moves, async || progress_of(session, &moves, &result).await).await
}

/// `cluster raise-level`.
pub(super) async fn raise_level(session: &Session, args: ClusterRaiseLevel) -> anyhow::Result<()> {
    let auth_mode = args.auth_mode.map_or(v1::Mode::Unspecified, v1::Mode::from).into();
    let raise = async |level, validate_only| {
        session
            .call(session.client.raise_level(v1::RaiseLevelRequest { level, validate_only, auth_mode }))
            .await
    };
    let previous_level = session.call(session.client.describe_cluster(&[])).await?.level;
    let level = raise(args.level.unwrap_or(0), true).await?;
    let step = format!("the level from {previous_level} to {level}");
    if level == previous_level {
        let why = if args.level.is_none() { ", the newest that all its brokers support" } else { "" };
        session.say(&format!("the cluster has level {level} already{why}"));
    } else if args.dry_run {
        session.say(&format!("would raise {step}"));
    } else {
        let question = format!("Raise {step}? Brokers cannot then be downgraded to a version that lacks it.");
        session.confirm(&question, args.yes, "the level was not raised")?;
        raise(level, false).await?;
        session.say(&format!("raised {step}"));
    }
    session.output.print_json(&json::RaisedLevel { dry_run: args.dry_run, previous_level, level })
}
