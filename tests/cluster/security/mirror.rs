//! `mqctl mirror` logs in at a secured Kafka port.

use super::assert_has;
use super::provider::{AUDIENCE, ISSUER, SigningKey, claims};
use mq_tests::process::{free_address, scratch};
use mq_tests::secured::{Secured, generate_certs, stderr};
use serde_json::json;
use std::fs;

#[test]
fn the_mirror_reads_with_each_kind_of_login_and_says_why_one_fails() {
    let (dir, key, kafka) = (scratch(), SigningKey::new("today"), free_address().to_string());
    let file = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let keys = file("keys.json", &json!({"keys": [key.jwk()]}).to_string());
    let environment = [
        ("MQ__KAFKA__LISTEN", kafka.as_str()),
        ("MQ__OIDC__ISSUER", ISSUER),
        ("MQ__OIDC__AUDIENCE", AUDIENCE),
        ("MQ__OIDC__KEYS", &keys),
        ("MQ__OIDC__ROLES_CLAIM", "realm.roles"),
    ];
    let source = Secured::start(dir.path(), &environment);
    source.admin("topic create orders -p 1");
    let target_dir = scratch();
    let target = Secured::start(target_dir.path(), &[]);
    let certs = generate_certs(dir.path(), "certs", "--clients admin").display().to_string();
    let mirror = |options: &str| format!("mirror --from kafka://{kafka} orders {options}").trim().to_owned();
    let ca = format!("--from-ca {certs}/ca.crt");
    let admin = format!("--from-user admin --from-password-file {certs}/admin.password");
    let logins = [
        format!("{ca} {admin}"),
        format!("{ca} {admin} --from-mechanism scram-sha-256"),
        format!("{ca} {admin} --from-mechanism plain"),
        format!("--from-cert-dir {certs}/admin"),
        format!("{ca} --from-token-file {}", file("token", &key.sign(&claims(600)))),
    ];
    for (number, login) in logins.iter().enumerate() {
        source.admin(&format!("produce orders {number}"));
        target.admin(&mirror(login));
    }
    assert_eq!(target.admin("consume orders -o start:end -f %v"), "01234");

    for (options, expected) in [
        (String::new(), "--from-ca"),
        (ca.clone(), "--from-user"),
        (format!("--from-ca {}/ca.crt {admin}", target.certs.display()), "certificate"),
        (
            format!("{ca} --from-user admin --from-password-file {}", file("wrong", "guessed!")),
            "could not log in",
        ),
        (format!("{ca} --from-token-file {}", file("token", &key.sign(&claims(-600)))), "could not log in"),
        (format!("{ca} --from-user admin"), "MQ_FROM_PASSWORD"),
    ] {
        assert_has(&stderr(&target.admin_output(&mirror(&options))), expected);
    }
}
