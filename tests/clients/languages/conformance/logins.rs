//! TLS and logins, from the same variables as for `mqctl` or from arguments.

use super::{assert_each_once, collect_numbers, let_pass};
use crate::program::Program;
use crate::provider::{AUDIENCE, ISSUER, SigningKey, claims};
use crate::scene::Scene;
use mq_tests::process::scratch;
use mq_tests::secured::{Secured, generate_certs};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

fn start_broker(scene: &Scene, dir: &Path) -> (Secured, SigningKey) {
    let key = SigningKey::new("today");
    let keys = dir.join("keys.json").display().to_string();
    fs::write(&keys, json!({"keys": [key.jwk()]}).to_string()).expect("it is writable");
    let environment = [
        ("MQ__OIDC__ISSUER", ISSUER),
        ("MQ__OIDC__AUDIENCE", AUDIENCE),
        ("MQ__OIDC__KEYS", &keys),
        ("MQ__OIDC__ROLES_CLAIM", "realm.roles"),
    ];
    let broker = Secured::start(dir, &environment);
    broker.admin(&format!("topic create {}", scene.topic));
    (broker, key)
}

fn command(scene: &Scene, broker: &Secured, name: &str, words: &[&str]) -> Command {
    let mut command = scene.command(name, words);
    point_at(&mut command, broker);
    command
}

/// Makes a driver use this broker instead of the scene's.
pub(super) fn point_at<'a>(command: &'a mut Command, broker: &Secured) -> &'a mut Command {
    command
        .env("MQ_BROKERS", format!(" http://{}/ ,", broker.mqd.grpc))
        .env("MQ_CA", broker.certs.join("ca.crt"))
}

/// Replaces the file in one step, so that no program reads half a token.
fn write_token(path: &Path, token: &str) {
    fs::write(path.with_extension("new"), format!("{token}\n")).expect("it is writable");
    fs::rename(path.with_extension("new"), path).expect("it is writable");
}

pub(crate) fn login(scene: &mut Scene) {
    let dir = scratch();
    let (broker, key) = start_broker(scene, dir.path());
    let password = broker.admin("user create shop --role writer --generate-password");
    let once = |variables: &[(&str, &str)]| {
        let mut command = command(scene, &broker, "once", &["key", "value"]);
        command.envs(variables.iter().copied());
        Program::start(command)
    };

    assert_eq!(once(&[("MQ_USER", "shop"), ("MQ_PASSWORD", password.trim())]).finish(), ["0 false"]);
    // A token goes before a user, and a certificate before both. Each user has keys of its own.
    let token = key.sign(&claims(3600));
    assert_eq!(
        once(&[("MQ_TOKEN", &token), ("MQ_USER", "shop"), ("MQ_PASSWORD", "wrong")]).finish(),
        ["1 false"]
    );
    let certs = generate_certs(dir.path(), "certs", "--clients shop").join("shop");
    assert_eq!(once(&[("CERT_DIR", &certs.display().to_string())]).finish(), ["0 true"]);
    assert_eq!(once(&[("MQ_USER", "shop"), ("MQ_PASSWORD", "wrong")]).finish(), ["error UNAUTHENTICATED"]);

    let token_file = dir.path().join("token");
    let waiting = once(&[("TOKEN_FILE", &token_file.display().to_string())]);
    let_pass(Duration::from_secs(4));
    write_token(&token_file, &token);
    assert_eq!(waiting.finish(), ["1 true"]);
}

/// Tokens expire several times during a job, and for a while the token function fails. Nothing is repeated or lost.
pub(crate) fn expiring_tokens(scene: &mut Scene) {
    const COUNT: usize = 32;
    const LIFETIME_S: i64 = 4;
    const START_TIME: Duration = Duration::from_secs(10);
    let dir = scratch();
    let (broker, key) = start_broker(scene, dir.path());
    let token_file = dir.path().join("token");
    // A new JVM can take longer to connect than the later tokens are valid.
    write_token(&token_file, &key.sign(&claims(START_TIME.as_secs() as i64 + LIFETIME_S)));
    let [mut sender, consumer, worker] =
        [("send", &[][..]), ("consume", &["0"]), ("work", &["0"])].map(|(name, words)| {
            let mut command = command(scene, &broker, name, words);
            command.env("TOKEN_FILE", &token_file);
            Program::start(command)
        });

    sender.write_line("- first");
    let_pass(START_TIME);

    sender.write_line("- slow");
    for number in 0..COUNT {
        if (12..20).contains(&number) {
            drop(fs::remove_file(&token_file));
        } else {
            write_token(&token_file, &key.sign(&claims(LIFETIME_S)));
        }
        sender.write_line(&format!("- {number}"));
        let_pass(Duration::from_millis(500));
    }
    write_token(&token_file, &key.sign(&claims(3600)));

    let sent = sender.finish();
    assert!(sent.len() == COUNT + 2 && sent.iter().all(|line| line.starts_with("stored")), "{sent:?}");
    let mut printed = Vec::new();
    collect_numbers(&[&consumer], &mut printed, COUNT);
    printed.clear();
    collect_numbers(&[&worker], &mut printed, COUNT);
    printed.extend(worker.terminate());
    assert_each_once(&printed);
    assert_eq!(printed.len(), COUNT + 2);
}
