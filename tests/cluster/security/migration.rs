//! An open cluster is secured step by step, and opened again, as docs/operate/security.md says. Meanwhile a program
//! produces and consumes without a pause, and must never see an error.

use super::program::Program;
use super::{assert_has, client, password};
use mq_client::{Client, Credentials, Options};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::scratch;
use mq_tests::secured::{generate_certs, mqctl, stderr, stdout};
use std::path::Path;
use std::sync::Arc;

fn local(cluster: &Cluster, broker: usize, line: &str) -> std::process::Output {
    mqctl(&format!("{} {line}", cluster.local_option(broker)))
}

/// Restarts the brokers one by one, with `tls.allow_plaintext` as given, or without TLS.
async fn roll(cluster: &mut Cluster, program: &Program, certs: &Path, allow_plaintext: Option<bool>) {
    for broker in 0..BROKERS {
        let dir = certs.join(format!("mq{}", broker + 1)).display().to_string();
        let tls = |allow: bool| vec![("MQ__TLS__DIR", dir), ("MQ__TLS__ALLOW_PLAINTEXT", allow.to_string())];
        cluster.hosts[broker].environment = allow_plaintext.map(tls).unwrap_or_default();
        cluster.stop(broker);
        cluster.start(broker);
        cluster.wait_for(|cluster| {
            let checked = local(cluster, broker, "healthcheck");
            checked.status.success().then_some(()).ok_or_else(|| stderr(&checked))
        });
        program.goes_on().await;
    }
}

/// Waits until one broker's audit log has a line with all these parts.
fn wait_for_audit(cluster: &mut Cluster, parts: &[&str]) {
    cluster.wait_for(|cluster| {
        let logs: String = (0..BROKERS).map(|broker| cluster.log(broker)).collect();
        let is_found = logs.lines().any(|line| parts.iter().all(|part| line.contains(part)));
        is_found.then_some(()).ok_or_else(|| format!("no audit line has {parts:?}"))
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_under_load_is_secured_and_opened_again_without_cutting_off_its_client() {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.start_all();
    let address = cluster.hosts[0].grpc;
    let stranger = |options: &str| mqctl(&format!("--brokers {address} {options}topic list"));
    let open = async || Client::connect([address.to_string()], Options::default()).await.unwrap();
    stdout(&local(&cluster, 0, "topic create orders --partitions 3"));
    let program = Program::start(open().await, Arc::default()).await;
    program.goes_on().await;

    stdout(&local(&cluster, 0, "user create admin --role admin --generate-password --auth-mode observe"));
    wait_for_audit(&mut cluster, &[r#""user":"anonymous""#, "would be refused"]);
    let certs = generate_certs(dir.path(), "certs", "--brokers mq1,mq2,mq3");
    roll(&mut cluster, &program, &certs, Some(true)).await;

    let file = dir.path().join("billing.password");
    std::fs::write(&file, stdout(&local(&cluster, 1, "user create billing --generate-password"))).unwrap();
    stdout(&local(&cluster, 2, "acl allow billing read topic:orders group:billing"));
    let billing = client(address, &certs, Credentials::password("billing", &password(&file))).await;
    let program = program.redeploy(billing).await;
    wait_for_audit(&mut cluster, &[r#""user":"billing""#, "write", "orders", "would be refused"]);
    stdout(&local(&cluster, 0, "acl allow billing write topic:orders"));

    stdout(&local(&cluster, 0, "auth enforce"));
    assert_has(&stderr(&stranger("")), "requires authentication");
    program.goes_on().await;
    roll(&mut cluster, &program, &certs, Some(false)).await;
    assert_has(&stderr(&stranger("")), "needs TLS");
    assert_has(&stderr(&stranger(&format!("--ca {}/ca.crt ", certs.display()))), "requires authentication");

    roll(&mut cluster, &program, &certs, Some(true)).await;
    stdout(&local(&cluster, 0, "auth open"));
    let program = program.redeploy(open().await).await;
    roll(&mut cluster, &program, &certs, None).await;
    stdout(&stranger(""));
}
