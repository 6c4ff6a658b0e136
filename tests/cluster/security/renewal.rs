//! The settings that `mqctl generate certs` keeps when it replaces certificates or their CA.

use super::assert_has;
use mq_tests::process::scratch;
use mq_tests::secured::{mqctl, stderr, stdout};
use mq_tls::{Issued, Issuer};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

fn generate(certs: &Path, options: &str) -> Output {
    mqctl(&format!("generate certs {} {options}", certs.display()))
}

fn issued(certs: &Path, holder: &str) -> Issued {
    Issued::read(&certs.join(holder)).unwrap().unwrap()
}

fn key_mode(certs: &Path, holder: &str) -> u32 {
    fs::metadata(certs.join(holder).join("tls.key")).unwrap().permissions().mode() & 0o777
}

#[test]
fn a_renewal_keeps_the_hosts_until_they_are_removed_by_name() {
    let dir = scratch();
    let certs = &dir.path().join("certs");
    stdout(&generate(certs, "--brokers mq1 --hosts *.mq.example,192.0.2.1,2001:db8::1 --for-containers"));
    stdout(&generate(certs, "--brokers mq1"));
    stdout(&generate(certs, "--brokers mq1 --hosts new.example"));
    let hosts = || issued(certs, "mq1").hosts.join(" ");
    assert_eq!(hosts(), "*.mq.example 127.0.0.1 192.0.2.1 2001:db8::1 ::1 localhost mq1 new.example");
    assert_eq!(key_mode(certs, "mq1"), 0o644);

    fs::set_permissions(certs, fs::Permissions::from_mode(0o755)).unwrap();
    stdout(&generate(certs, "--brokers mq1 --remove-hosts NEW.example,2001:db8:0::1"));
    assert_eq!(hosts(), "*.mq.example 127.0.0.1 192.0.2.1 ::1 localhost mq1");
    assert_eq!(key_mode(certs, "mq1"), 0o600, "the directory no longer protects the key");

    fs::write(certs.join("mq1/tls.crt"), "half a file").unwrap();
    assert_has(&stderr(&generate(certs, "--brokers mq1")), "the current host names are unknown");
}

#[test]
fn a_rotation_takes_its_steps_in_order_resumes_them_and_changes_only_the_ca() {
    const STEPS: [&str; 3] = ["start", "switch", "finish"];
    let dir = scratch();
    let certs = &dir.path().join("certs");
    stdout(&generate(certs, "--brokers 7=mq7 --hosts 192.0.2.1 --clients billing --days 9 --for-containers"));
    let read = |name: &str| fs::read_to_string(certs.join(name)).unwrap();
    let old_ca = read("ca.crt");
    let unrelated_ca = Issuer::generate().unwrap().signing_certificate().to_owned();
    fs::write(certs.join("ca.crt"), format!("{unrelated_ca}{old_ca}")).unwrap();
    let describe =
        |holder| (issued(certs, holder).certificate, issued(certs, holder).hosts, key_mode(certs, holder));
    let before = ["billing", "mq7"].map(describe);

    for step in STEPS {
        // A directory in the place of a temporary file interrupts the step after the first holder.
        let obstacle = certs.join("mq7/ca.crt.new");
        fs::create_dir(&obstacle).unwrap();
        assert_has(&stderr(&generate(certs, &format!("--rotate-ca {step}"))), "could not write");
        fs::remove_dir(obstacle).unwrap();

        for other in STEPS.into_iter().filter(|other| *other != step) {
            let refusal = stderr(&generate(certs, &format!("--rotate-ca {other}")));
            assert_has(&refusal, &format!("step is --rotate-ca {step}"));
        }
        stdout(&generate(certs, &format!("--rotate-ca {step}")));
    }

    assert_eq!(["billing", "mq7"].map(describe), before);
    let trusted = read("ca.crt");
    let new_ca = trusted.strip_prefix(&unrelated_ca).unwrap();
    assert!(new_ca != old_ca && new_ca.matches("BEGIN CERTIFICATE").count() == 1);
    for holder in ["billing", "mq7"] {
        assert!(issued(certs, holder).names_issuer(new_ca));
        assert_eq!(read(&format!("{holder}/ca.crt")), trusted);
    }

    fs::write(certs.join("ca.crt"), old_ca).unwrap();
    assert_has(&stderr(&generate(certs, "--clients billing")), "belongs to none of the CA certificates");
}
