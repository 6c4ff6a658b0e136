//! A broker that restarts while its OpenID Connect provider is down either accepts valid tokens or is not ready.

use super::provider::SigningKey;
use super::provider_server::ProviderServer;
use super::socket::{exchange, plain};
use super::{assert_has, wait_for};
use mq_tests::process::{Mqd, scratch};
use mq_tests::secured::{mqctl, stderr, stdout};
use std::fs;
use std::path::Path;
use std::process::Output;

const CACHE: &str = "oidc.cache";
/// The encoded responses of the gRPC health service.
const SERVING: &str = "\x02\x08\x01";
const NOT_SERVING: &str = "\x02\x08\x02";

fn spawn(dir: &Path, provider: &ProviderServer) -> Mqd {
    let mut environment = provider.environment().to_vec();
    environment.push(("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true"));
    Mqd::spawn_with(&dir.join("data"), &environment)
}

fn start(dir: &Path, provider: &ProviderServer) -> Mqd {
    let mut mqd = spawn(dir, provider);
    mqd.ready_line();
    mqd
}

fn local(mqd: &Mqd, line: &str) -> Output {
    mqctl(&format!("{} {line}", mqd.local_option()))
}

fn log_in(dir: &Path, mqd: &Mqd, token: &str) -> Output {
    let file = dir.join("token");
    fs::write(&file, token).unwrap();
    mqctl(&format!("--brokers {} --token-file {} topic list", mqd.grpc, file.display()))
}

fn grpc_health(mqd: &Mqd) -> String {
    let check = b"POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: mq\r\nConnection: close\r\n\
                  Content-Type: application/grpc-web\r\nContent-Length: 5\r\n\r\n\0\0\0\0\0";
    exchange(plain(mqd.grpc), check)
}

#[test]
fn cached_keys_survive_a_kill_and_a_withdrawn_key_does_not_return() {
    let (dir, old, new) = (scratch(), SigningKey::new("old"), SigningKey::new("new"));
    let provider = ProviderServer::start(&old);
    let mut mqd = start(dir.path(), &provider);
    provider.go_down();
    mqd.kill();
    let mut mqd = start(dir.path(), &provider);
    stdout(&log_in(dir.path(), &mqd, &provider.token(&old)));

    provider.publish(&new);
    let cache = mqd.live_files("the cache is replaced atomically").join(CACHE);
    wait_for(r#""kid":"new""#, || fs::read_to_string(&cache).unwrap());
    provider.go_down();
    mqd.kill();
    let mqd = start(dir.path(), &provider);
    stdout(&log_in(dir.path(), &mqd, &provider.token(&new)));
    assert_has(&stderr(&log_in(dir.path(), &mqd, &provider.token(&old))), "not signed with");
}

#[test]
fn an_enforcing_broker_without_keys_is_not_ready_until_the_provider_returns() {
    let (dir, key) = (scratch(), SigningKey::new("today"));
    let provider = ProviderServer::start(&key);
    provider.go_down();
    let mut mqd = spawn(dir.path(), &provider);
    mqd.wait_for_log("the broker is not ready");
    assert!(!mqd.is_ready());
    wait_for(NOT_SERVING, || grpc_health(&mqd));

    mqd.terminate();
    fs::write(mqd.data_dir().join(CACHE), "{").unwrap();
    let mut mqd = spawn(dir.path(), &provider);
    mqd.wait_for_log("oidc.cache: the file is corrupt");
    wait_for("cannot authenticate clients", || mqd.admin_get("/readyz").1);
    wait_for("unable to authenticate", || stderr(&local(&mqd, "healthcheck")));

    provider.publish(&key);
    mqd.ready_line();
    assert!(mqd.is_ready());
    wait_for(SERVING, || grpc_health(&mqd));
    stdout(&log_in(dir.path(), &mqd, &provider.token(&key)));
}
