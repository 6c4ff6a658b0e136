//! The names, types and labels of metrics, as real brokers serve them. `docs/reference/metrics.md` is made of the same.

use std::collections::{BTreeMap, BTreeSet};

use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::scratch;
use mq_tests::secured::{mqctl, stdout};

use super::baseline::Baseline;
use super::reference::Page;

#[derive(Default)]
struct Metric {
    kind: String,
    help: String,
    /// `None`: the metric has no series yet.
    labels: Option<BTreeSet<String>>,
}

#[test]
fn the_metrics_keep_their_baseline_and_are_on_their_page() {
    let metrics = scrape_all();
    let mut page = Page::new("metrics", "Metrics", "a scrape of running brokers");
    page.text(
        "`GET /metrics` on a broker's admin port returns these in the OpenMetrics format. Each broker reports its own \
         replicas, and the groups and queues that it leads. A metric with labels has no series while there is \
         nothing to measure. A histogram has the series `_bucket`, `_sum` and `_count`.",
    );
    let mut facts = BTreeSet::new();
    let rows = metrics.iter().map(|(family, Metric { kind, help, labels })| {
        let name = if kind == "counter" { format!("{family}_total") } else { family.clone() };
        let labels = Vec::from_iter(labels.iter().flatten().map(String::as_str));
        facts.insert(format!("{name}{{{}}} {kind}", labels.join(",")));
        let labels = Vec::from_iter(labels.iter().map(|label| format!("`{label}`")));
        [format!("`{name}`"), kind.clone(), labels.join(", "), help.clone()]
    });
    page.table(["metric", "type", "labels", "meaning"], rows);
    Baseline::named("metrics").check(&facts);
    page.check();
}

/// Scrapes brokers until every metric has a series, which shows its labels. The brokers have certificates, because one
/// metric exists only then.
fn scrape_all() -> BTreeMap<String, Metric> {
    let dir = scratch();
    let certs = mq_tests::secured::generate_certs(dir.path(), "certs", "--brokers mq1,mq2,mq3");
    let mut cluster = Cluster::new(dir.path());
    for broker in 0..BROKERS {
        cluster.hosts[broker].environment = vec![
            ("MQ__TLS__DIR", certs.join(format!("mq{}", broker + 1)).display().to_string()),
            ("MQ__TLS__ALLOW_PLAINTEXT", "true".to_owned()),
        ];
        cluster.start(broker);
    }
    cluster.wait_until_ready();
    let run = |line: &str| mqctl(&format!("--brokers {} {line}", cluster.hosts[0].grpc));
    for line in ["topic create t -p 1", "produce t a", "consume t --queue q -n 1", "consume t -g g -n 1"] {
        stdout(&run(line));
    }
    assert!(!run("topic create t").status.success(), "the error is counted by its reason");

    let mut metrics = BTreeMap::new();
    cluster.wait_for(|cluster| {
        for broker in 0..BROKERS {
            add_scrape(&mut metrics, &cluster.process(broker).admin_get("/metrics").1);
        }
        let idle = Vec::from_iter(
            metrics.iter().filter(|(_, metric)| metric.labels.is_none()).map(|(name, _)| name),
        );
        idle.is_empty().then_some(()).ok_or(format!("this test must give series to {idle:?}"))
    });
    metrics
}

fn add_scrape(metrics: &mut BTreeMap<String, Metric>, text: &str) {
    let mut family = "";
    for line in text.lines() {
        match Vec::from_iter(line.splitn(4, ' ')).as_slice() {
            ["#", "HELP", name, help] => {
                metrics.entry((*name).to_owned()).or_default().help = (*help).to_owned();
            }
            ["#", "TYPE", name, kind] => {
                family = name;
                metrics.entry(family.to_owned()).or_default().kind = (*kind).to_owned();
            }
            ["#", ..] => {}
            _ => {
                let pairs = line.split(['{', '}']).nth(1).unwrap_or_default().split(',');
                let names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0.to_owned()));
                let metric = metrics.get_mut(family).expect("a series follows its type");
                metric.labels.get_or_insert_default().extend(names.filter(|name| name != "le"));
            }
        }
    }
}
