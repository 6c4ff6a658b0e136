//! Certificates: logins with them, and their renewal.

use super::socket::{exchange, http, tls};
use super::{assert_has, client, password, wait_for};
use mq_client::{Credentials, ProducerOptions, ProducerRecord};
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{free_address, scratch};
use mq_tests::secured::{Secured, generate_certs, mqctl, stderr, stdout};
use mq_tls::{Holder, Issuer, KeyPair};
use std::fs;
use std::time::{Duration, SystemTime};

#[test]
fn a_certificate_logs_in_while_it_is_valid_and_its_user_exists() {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    let ours = generate_certs(dir.path(), "certs", "--clients billing");
    let theirs = generate_certs(dir.path(), "other", "--clients billing");
    let read = |name| fs::read_to_string(ours.join(name)).unwrap();
    let issuer = Issuer::load(KeyPair { certificate: read("ca.crt"), key: read("ca.key") }).unwrap();
    let expired = issuer.issue(Holder::User("billing"), SystemTime::now() - Duration::from_secs(60)).unwrap();
    issuer.write_directory(&ours.join("expired"), &expired, 0o600).unwrap();
    let status = |dir: std::path::PathBuf| broker.mqctl(&format!("--cert-dir {} auth status", dir.display()));

    assert_has(&stderr(&status(ours.join("billing"))), "UNAUTHENTICATED");
    broker.admin("user create billing --no-password");
    assert_has(&stdout(&status(ours.join("billing"))), "billing, by certificate");
    assert_has(&stderr(&status(ours.join("mq1"))), "UNAUTHENTICATED");
    stderr(&status(ours.join("expired")));
    wait_for("certificate expired", || broker.mqd.log());
    stderr(&status(theirs.join("billing")));
    let version_1 = include_str!("../../../crates/mq-tls/tests/version_1.crt");
    fs::write(ours.join("expired/tls.crt"), version_1).unwrap();
    assert_has(&stderr(&status(ours.join("expired"))), "of X.509 version 1");
    let deleted = broker.admin_output("user delete billing --yes");
    let said = stdout(&deleted) + &String::from_utf8_lossy(&deleted.stderr);
    assert_has(&said, "certificates with this name work again");
    assert_has(&stderr(&status(ours.join("billing"))), "UNAUTHENTICATED");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_is_told_a_month_before_and_a_renewal_closes_no_connection() {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    broker.admin("topic create orders");
    let secret = password(&broker.certs.join("admin.password"));
    let client = client(broker.mqd.grpc, &broker.certs, Credentials::password("admin", &secret)).await;
    let producer = client.producer("orders", ProducerOptions::default()).await.unwrap();
    let request = http("GET /metrics", Some(&format!("admin:{secret}")));
    let mut kept = tls(broker.mqd.admin, &broker.certs, None);
    kept.conn.complete_io(&mut kept.sock).unwrap();
    let health = || String::from_utf8(broker.admin_output("cluster health").stdout).unwrap();

    generate_certs(dir.path(), "certs", "--brokers mq1 --days 31");
    wait_for("reloaded the certificates", || broker.mqd.log());
    assert!(!health().contains("expires"));
    generate_certs(dir.path(), "certs", "--brokers mq1 --days 29");
    wait_for("tls.crt expires in less than 29 days", || broker.mqd.log());
    wait_for("tls.crt expires in less than 29 days", health);

    let mut new = tls(broker.mqd.admin, &broker.certs, None);
    new.conn.complete_io(&mut new.sock).unwrap();
    assert_ne!(new.conn.peer_certificates(), kept.conn.peer_certificates());
    assert_has(&exchange(kept, &request), "\nmq_certificate_expiry_timestamp_seconds ");

    fs::write(broker.certs.join("mq1/tls.key"), "half a file").unwrap();
    wait_for("the previous certificates stay in use", health);
    assert_eq!(producer.send(ProducerRecord::value("still here")).await.await.unwrap().offset, 0);
}

#[test]
fn health_names_each_advertised_host_that_the_current_certificate_lacks() {
    let dir = scratch();
    let [kafka, plaintext, remoting] = std::array::from_fn(|_| free_address().to_string());
    let kafka = format!("{kafka},{plaintext}");
    let environment = [
        ("MQ__GRPC__ADVERTISE", "grpc.mq.example:1"),
        ("MQ__KAFKA__LISTEN", &kafka),
        ("MQ__KAFKA__ADVERTISE", "kafka.mq.example:1,proxy.example:1"),
        ("MQ__TLS__PLAINTEXT_LISTENERS", &plaintext),
        ("MQ__ROCKETMQ_REMOTING__LISTEN", &remoting),
        ("MQ__ROCKETMQ_REMOTING__ADVERTISE", "classic.mq.example:1"),
    ];
    let broker = Secured::start(dir.path(), &environment);
    let login = format!("admin:{}", password(&broker.certs.join("admin.password")));
    let health = || exchange(tls(broker.mqd.admin, &broker.certs, None), &http("GET /readyz", Some(&login)));
    for port in ["grpc", "kafka", "classic"] {
        let notice = format!("lacks the advertised host {port}.mq.example");
        assert_has(&health(), &notice);
        broker.mqd.wait_for_log(&notice);
    }

    generate_certs(dir.path(), "certs", "--brokers mq1 --hosts *.mq.example");
    broker.mqd.wait_for_log("reloaded the certificates");
    assert!(!health().contains("CERTIFICATE_LACKS_HOST"));
    generate_certs(dir.path(), "certs", "--brokers mq1 --remove-hosts *.mq.example");
    wait_for("CERTIFICATE_LACKS_HOST", health);
}

#[test]
fn a_broker_is_not_ready_while_its_certificate_for_clients_has_expired() {
    let dir = scratch();
    let peer_dir = generate_certs(dir.path(), "peers", "--brokers mq1").join("mq1");
    let broker = Secured::start(dir.path(), &[("MQ__TLS__PEER_DIR", peer_dir.to_str().unwrap())]);
    let healthcheck = || mqctl(&format!("{} healthcheck", broker.mqd.local_option()));
    let issuer = Issuer::generate().unwrap();
    let expired = issuer.issue(Holder::User("mq1"), SystemTime::now() - Duration::from_secs(60)).unwrap();
    issuer.write_directory(&broker.certs.join("mq1"), &expired, 0o600).unwrap();
    broker.mqd.wait_for_log("tls.crt has expired");
    wait_for("unable to authenticate", || stderr(&healthcheck()));

    generate_certs(dir.path(), "certs", "--brokers 1=mq1");
    mq_wait::wait_for(|| mq_wait::require(healthcheck().status.success(), "the broker is not ready"));
}

#[test]
fn a_broker_dials_its_peers_again_when_its_trusted_cas_change() {
    let dir = scratch();
    let certs = generate_certs(dir.path(), "certs", "--brokers mq1,mq2,mq3");
    let mut cluster = Cluster::new(dir.path());
    for broker in 0..BROKERS {
        let own = certs.join(format!("mq{}", broker + 1)).display().to_string();
        cluster.hosts[broker].environment = vec![("MQ__TLS__DIR", own)];
        cluster.start(broker);
    }
    wait_for("connected to broker 2", || cluster.log(0));
    let ours = fs::read_to_string(certs.join("ca.crt")).unwrap();
    fs::write(certs.join("mq1/ca.crt"), ours + &Issuer::generate().unwrap().key_pair().certificate).unwrap();
    let since_the_end = || cluster.log(0).split_once("the trusted CAs").unwrap_or_default().1.to_owned();
    wait_for("connected to broker 2", since_the_end);
}
