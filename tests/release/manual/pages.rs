//! A test for each page that has commands to run.

use super::page::{Page, Step};
use super::shell;

/// What the reader is told to have before the first command.
const NOTHING: &[&str] = &[];
const A_BROKER: &[&str] = &["mqd 2> mqd.log &", "until mqctl -q healthcheck; do sleep 0.1; done"];

macro_rules! pages {
    ($($name:ident: $path:literal needs $set_up:ident,)*) => {
        const TESTED: &[&str] = &[$($path),*];
        $(#[test]
        #[ignore = "needs namespaces and curl: cargo xtask ci"]
        fn $name() {
            run($path, $set_up);
        })*
    };
}

pages! {
    readme: "README.md" needs NOTHING,
    topics: "docs/use/topics.md" needs A_BROKER,
    producers: "docs/use/producers.md" needs A_BROKER,
    reading: "docs/use/reading.md" needs A_BROKER,
    groups: "docs/use/groups.md" needs A_BROKER,
    exactly_once: "docs/use/exactly-once.md" needs A_BROKER,
    queues: "docs/use/queues.md" needs A_BROKER,
    flow_control: "docs/use/flow-control.md" needs A_BROKER,
    schedules: "docs/use/schedules.md" needs A_BROKER,
    jobs: "docs/use/jobs.md" needs A_BROKER,
    compaction: "docs/use/compaction.md" needs A_BROKER,
    search: "docs/use/search.md" needs A_BROKER,
    http: "docs/use/http.md" needs A_BROKER,
    kafka: "docs/use/kafka.md" needs NOTHING,
    amqp: "docs/use/amqp.md" needs NOTHING,
    management: "docs/use/management.md" needs NOTHING,
    move_from_rabbitmq: "docs/use/move-from-rabbitmq.md" needs A_BROKER,
    rocketmq: "docs/use/rocketmq.md" needs NOTHING,
    rocketmq_classic: "docs/use/rocketmq-classic.md" needs NOTHING,
    zeromq: "docs/use/zeromq.md" needs NOTHING,
    halves: "docs/use/halves.md" needs A_BROKER,
    tiering: "docs/use/tiering.md" needs NOTHING,
    backups: "docs/operate/backups.md" needs NOTHING,
    disaster_recovery: "docs/operate/disaster-recovery.md" needs NOTHING,
    install: "docs/operate/install.md" needs NOTHING,
    configure: "docs/operate/configure.md" needs NOTHING,
    cluster: "docs/operate/cluster.md" needs NOTHING,
    security: "docs/operate/security.md" needs NOTHING,
    access: "docs/operate/access.md" needs A_BROKER,
    state_files: "docs/operate/state-files.md" needs A_BROKER,
    deploy: "docs/operate/deploy.md" needs NOTHING,
    upgrade: "docs/operate/upgrade.md" needs A_BROKER,
    monitoring: "docs/operate/monitoring.md" needs A_BROKER,
    troubleshooting: "docs/operate/troubleshooting.md" needs NOTHING,
    sizing: "docs/operate/sizing.md" needs A_BROKER,
}

fn run(path: &str, set_up: &[&str]) {
    let of_page = Page::read(path).steps_to_run();
    assert!(!of_page.is_empty(), "{path} has no commands to run; take it off the list");
    let set_up = set_up.iter().map(|&command| Step { command: command.to_owned(), shown: Vec::new() });
    let steps = Vec::from_iter(set_up.chain(of_page));
    if let Some(why) = shell::why_skipped(&steps) {
        return mq_tests::print_always(&format!("{path} skipped: {why}"));
    }
    shell::run(&steps).unwrap_or_else(|failure| panic!("{path}:\n{failure}"));
}

#[test]
fn every_page_with_commands_has_a_test() {
    let with_commands = Page::all().into_iter().filter(|page| !page.steps_to_run().is_empty());
    let untested =
        Vec::from_iter(with_commands.map(|page| page.path).filter(|path| !TESTED.contains(&&**path)));
    assert!(
        untested.is_empty(),
        "add {untested:?} to `pages!`, or put <!-- not run: WHY --> before their blocks"
    );
}
