//! Sending while a partition, the only broker or the whole primary cluster is unavailable.

use super::{assert_each_once, collect_numbers, let_pass};
use crate::program::Program;
use crate::remote::Remote;
use crate::scene::Scene;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::scratch;
use mq_tests::secured::{mqctl, stdout};
use std::time::Duration;

const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// Records without a key go to the other partitions, from a producer that was running before and from a new one. A record
/// that needs the partition waits for it, and holds up no other.
pub(crate) fn unavailable_partition(scene: &mut Scene) {
    const COUNT: usize = 30;
    let holder = scene.create_topic_with(3, 1, &[]);
    // The senders call another broker first, so that none of their requests is in doubt.
    scene.endpoints.rotate_left(holder + 1);
    let mut running = scene.spawn("send", &[]);
    running.write_line("@0 before");
    running.assert_prints(&["stored before 0 0"]);

    scene.cluster.stop(holder);
    let mut senders = [running, scene.spawn("send", &[])];
    for number in 0..COUNT {
        for sender in &mut senders {
            sender.write_line(&format!("- {number}"));
            if number == COUNT / 2 {
                sender.write_line("@0 waiting");
            }
        }
        let_pass(SEND_INTERVAL);
    }
    for line in senders.iter().flat_map(|sender| (0..COUNT).map(|_| sender.next_line())) {
        assert!(matches!(line.split(' ').collect::<Vec<_>>()[..], ["stored", _, "1" | "2", _]), "{line}");
    }

    scene.cluster.start_all();
    for sender in senders {
        let printed = sender.finish();
        assert!(matches!(&printed[..], [line] if line.starts_with("stored waiting 0")), "{printed:?}");
    }
    scene.endpoints.rotate_right(holder + 1);
    assert_eq!((0..3).map(|partition| scene.records(partition).len()).sum::<usize>(), 2 * COUNT + 3);
}

/// A consumer's dead letters have no key from the application, so they avoid an unavailable partition.
pub(crate) fn diverted_dead_letters(scene: &mut Scene) {
    const COUNT: usize = 20;
    let holder = scene.on_topic("diverted-dead", |scene| scene.create_topic_with(3, 1, &[]));
    scene.create_topic(1);
    scene.append_values(["bad"; COUNT]);
    scene.cluster.stop(holder);

    let mut remote = Remote::start(scene);
    remote.main.run("consume diverted ask");
    for _ in 0..COUNT {
        remote.next("record diverted bad").end_with("fail no use");
        remote.next("failure diverted bad 1").end_with("dead diverted-dead");
    }
    scene.wait_until_committed(COUNT as i64);

    scene.cluster.start_all();
    assert_eq!(scene.committed_values("diverted-dead", COUNT).len(), COUNT);
}

/// The only broker is down for longer than the delivery timeout. No record fails before it has waited for that long itself.
pub(crate) fn own_timeouts(scene: &mut Scene) {
    const TIMEOUT_MS: u64 = 8_000;
    const COUNT: usize = 120;
    let dir = scratch();
    let mut cluster = Cluster::of(dir.path(), 1);
    cluster.start_all();
    stdout(&mqctl(&format!("{} topic create {}", cluster.local_option(0), scene.topic)));

    let mut command = scene.command("send", &[]);
    command
        .env("MQ_BROKERS", &cluster.endpoints(Port::Grpc)[0])
        .env("DELIVERY_TIMEOUT_MS", TIMEOUT_MS.to_string());
    let mut sender = Program::start(command);
    sender.write_line("- before");
    sender.assert_prints(&["stored before 0 0"]);

    cluster.kill(0);
    for number in 0..COUNT {
        sender.write_line(&format!("- {number}"));
        let_pass(SEND_INTERVAL);
    }
    let mut printed = vec![sender.next_line()];
    cluster.start_all();
    sender.write_line("- after");
    printed.extend(sender.finish());

    assert!(printed.len() == COUNT + 1 && printed[0].starts_with("failed"), "{printed:?}");
    assert!(printed.iter().any(|line| line.starts_with("stored after")), "{printed:?}");
    for line in printed.iter().filter(|line| line.starts_with("failed")) {
        let waited_ms: u64 =
            line.rsplit(' ').next().and_then(|word| word.parse().ok()).expect("it is a number");
        assert!(waited_ms >= TIMEOUT_MS, "{line}");
    }
}

/// A standby takes over the primary's address. Programs continue without a restart, and lose nothing.
pub(crate) fn switchover(scene: &mut Scene) {
    const COUNT: usize = 20;
    let dirs = [scratch(), scratch(), scratch()];
    let [mut east, mut west] = [&dirs[0], &dirs[1]].map(|dir| {
        let mut cluster = Cluster::of(dir.path(), 1);
        cluster.set("MQ__STORE__URL", &dirs[2].path().display().to_string());
        cluster.start_all();
        cluster
    });
    let admin =
        |cluster: &Cluster, line: &str| stdout(&mqctl(&format!("{} {line}", cluster.local_option(0))));
    admin(&east, &format!("topic create {} --partitions 2", scene.topic));
    admin(&east, "backup create");
    admin(&west, "standby start");

    let [mut sender, consumer, worker] =
        [("send", &[][..]), ("consume", &["0"]), ("work", &["0"])].map(|(name, words)| {
            let mut command = scene.command(name, words);
            command.env("MQ_BROKERS", &east.endpoints(Port::Grpc)[0]);
            Program::start(command)
        });
    let mut printed = [Vec::new(), Vec::new()];
    (0..COUNT).for_each(|number| sender.write_line(&format!("k{number} {number}")));
    collect_numbers(&[&consumer], &mut printed[0], COUNT);
    collect_numbers(&[&worker], &mut printed[1], COUNT);

    admin(&east, "standby hand-over --yes");
    (COUNT..2 * COUNT).for_each(|number| sender.write_line(&format!("k{number} {number}")));
    admin(&west, "standby promote --yes");
    east.stop(0);
    west.stop(0);
    west.hosts[0].grpc = east.hosts[0].grpc;
    west.start_all();

    let sent = sender.finish();
    assert!(sent.len() == 2 * COUNT && sent.iter().all(|line| line.starts_with("stored")), "{sent:?}");
    collect_numbers(&[&consumer], &mut printed[0], 2 * COUNT);
    collect_numbers(&[&worker], &mut printed[1], 2 * COUNT);
    let stored = admin(&west, &format!("consume {} -o start:end", scene.topic));
    assert_each_once(&Vec::from_iter(stored.lines().map(str::to_owned)));
}
