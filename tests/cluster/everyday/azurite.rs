//! Backups, a tiered topic and a restore with Azurite, Microsoft's emulator of Azure's storage.

use super::Workshop;
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::process::{free_address, program, scratch};
use mq_tests::secured::stdout;
use mq_wait::{require, wait_for};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

const ACCOUNT: &str = "mqtests";
/// "not a secret", in base64.
const KEY: &str = "bm90IGEgc2VjcmV0";
/// Enough for uploads that are paced, which begin at 1 MiB.
const RECORDS_COUNT: usize = 8_000;

struct Azurite(Child);

impl Drop for Azurite {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Starts the emulator with the container `backups`, and returns the URL of a store in it.
fn start_azurite() -> (Azurite, String) {
    let workshop = Workshop::new("azurite");
    workshop.run("npm install --no-audit --no-fund --prefix . azurite@3.35.0 @azure/storage-blob@12.27.0");

    // By default it sends telemetry to its makers.
    let address = free_address();
    let mut server = Command::new(workshop.0.join("node_modules/.bin/azurite-blob"));
    server.args(["--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck", "--silent"]);
    server.args(["--blobHost", &address.ip().to_string(), "--blobPort", &address.port().to_string()]);
    server.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}")).current_dir(&workshop.0).stdout(Stdio::null());
    let azurite = Azurite(server.spawn().expect("node is installed"));
    wait_for(|| require(TcpStream::connect(address).is_ok(), "Azurite does not listen"));

    let endpoint = format!("http://{address}/{ACCOUNT}");
    let script = format!(
        "const blobs = require('@azure/storage-blob');
         const key = new blobs.StorageSharedKeyCredential('{ACCOUNT}', '{KEY}');
         new blobs.BlobServiceClient('{endpoint}', key).createContainer('backups');"
    );
    stdout(
        &Command::new("node")
            .args(["-e", &script])
            .current_dir(&workshop.0)
            .output()
            .expect("node is installed"),
    );
    (azurite, format!("az://backups/mq?endpoint={endpoint}"))
}

fn start_brokers(dir: &std::path::Path, url: &str) -> Cluster {
    let mut cluster = Cluster::new(dir);
    for at in 0..BROKERS {
        let environment = [
            ("MQ__STORE__URL", url),
            ("MQ__STORE__OBJECT_BYTES", "2MiB"),
            ("MQ__STORE__COLLECT_INTERVAL", "1s"),
            ("MQ__RETENTION__INTERVAL", "1s"),
            ("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT),
            ("AZURE_STORAGE_ACCOUNT_KEY", KEY),
        ];
        cluster.hosts[at].environment = environment.map(|(name, value)| (name, value.to_owned())).into();
        cluster.start(at);
    }
    cluster.wait_until_ready();
    cluster
}

fn mqctl(cluster: &Cluster, line: &str) -> String {
    let mut mqctl = Command::new(program("mqctl"));
    mqctl.args(["--brokers", &cluster.hosts[0].grpc.to_string()]).args(line.split(' '));
    stdout(&mqctl.output().expect("mqctl starts"))
}

#[test]
#[ignore = "needs Node: cargo xtask long --only azurite"]
fn a_cluster_is_backed_up_to_azurite_and_restored_from_it() {
    let (_azurite, url) = start_azurite();
    let (old_dir, new_dir) = (scratch(), scratch());
    let mut old = start_brokers(old_dir.path(), &url);
    mqctl(
        &old,
        "topic create t -p 1 -c remote.storage.enable=true -c segment.bytes=2000000 -c local.retention.bytes=1",
    );
    mqctl(&old, &format!("bench produce t --records {RECORDS_COUNT}"));
    mqctl(&old, "backup create --name gone");
    mqctl(&old, "backup create --name kept");
    mqctl(&old, "backup delete gone --yes");
    assert!(mqctl(&old, "backup verify --deep").contains("is intact"));
    assert!(!mqctl(&old, "backup list").contains("gone"));

    let read = "consume t -o start:end -f json";
    let all = mqctl(&old, read);
    assert_eq!(all.lines().count(), RECORDS_COUNT);
    old.wait_for(|old| {
        let metrics = String::from_iter((0..BROKERS).map(|at| old.process(at).admin_get("/metrics").1));
        let deletes =
            |line: &str| line.starts_with("mq_archive_deleted_manifests_total") && !line.ends_with(" 0");
        metrics
            .lines()
            .any(deletes)
            .then_some(())
            .ok_or_else(|| "the collector has deleted nothing".to_owned())
    });
    drop(old);

    let new = start_brokers(new_dir.path(), &url);
    mqctl(&new, "backup restore");
    assert!(mqctl(&new, read) == all);
    mqctl(&new, "bench consume t");
    eprintln!("survived a restore of {RECORDS_COUNT} records from Azurite");
}
