//! `mqctl apply` removes what an entry lacks, and reports or prunes the objects that a file lacks.

use super::apply::{MATCHES, apply, broker_with, try_apply};
use super::{PASSWORD, STATE, has_access, local, run, write};
use mq_tests::process::{Mqd, scratch};

/// What [`STATE`] lacks of the keys that a file can have.
const MORE: &str = r#"
[[acls]]
principal = "*"
resource = "group:public"
allow = ["describe", "read"]

[[acls]]
principal = "billing"
resource = "topic:audit"
deny = ["read", "delete"]
host = "10.0.0.0/8"

[[users]]
name = "CN=legacy"
kafka_principal = true
quota = { requests = 5 }

[[acls]]
principal = "CN=legacy"
resource = "topic:old"
allow = ["alter"]
kafka = true

[default_quota]
connections = 7

[topic_defaults]
"retention.ms" = -1
compression.type = "zstd"
"#;

#[track_caller]
fn assert_exits(mqd: &Mqd, file: &str, flags: &str, code: i32, part: &str) {
    let (found, printed) = try_apply(mqd, file, flags);
    assert!(found == code && printed.contains(part), "{flags}: {found}: {printed}");
}

#[test]
fn whatever_is_edited_out_of_an_entry_leaves_the_cluster_and_returns_with_a_revert() {
    let file = format!("{STATE}{MORE}");
    let mqd = broker_with(&file);
    let exported = local(&mqd, "export");
    // The text in the file, its replacement, and the text that the export loses.
    for (old, new, lost) in [
        (r#"allow = ["read", "write"]"#, r#"allow = ["read"]"#, r#"["read", "write"]"#),
        (r#"allow = ["describe", "read"]"#, r#"allow = ["read"]"#, r#""describe""#),
        (r#"deny = ["read", "delete"]"#, r#"deny = ["read"]"#, r#""delete""#),
        (r#"deny = ["write"]"#, r#"allow = ["write"]"#, r#"deny = ["write"]"#),
        ("topic:orders*", "topic:orders", "topic:orders*"),
        ("host = \"10.0.0.0/8\"", "", "10.0.0.0/8"),
        (r#"roles = ["shop"]"#, "", r#"roles = ["shop"]"#),
        (r#"quota = { bytes_in = "1MiB" }"#, "", "1048576"),
        ("quota = { requests = 5 }", "", "requests = 5"),
        ("connections = 7", "", "connections = 7"),
        (r#", "max.message.bytes" = 2000"#, "", "max.message.bytes"),
        (r#"configs = { retention.ms = "30d", "max.message.bytes" = 2000 }"#, "configs = {}", "2592000000"),
        (
            r#"configs = { attempts.max = 3, dead.letter.topic = "orders.dead" }"#,
            "configs = {}",
            "attempts.max",
        ),
        (r#"compression.type = "zstd""#, "", "zstd"),
    ] {
        assert!(file.contains(old) && exported.contains(lost), "{old}");
        let edited = file.replace(old, new);
        assert_exits(&mqd, &edited, "--check", 3, "would make");
        assert_eq!(local(&mqd, "export"), exported, "{old}");

        apply(&mqd, &edited, "--yes");
        assert!(!local(&mqd, "export").contains(lost), "{old}");
        assert_eq!(apply(&mqd, &edited, "--check"), MATCHES, "{old}");

        apply(&mqd, &file, "--yes");
        assert_eq!(local(&mqd, "export"), exported, "{old}");
    }
}

#[test]
fn an_entry_without_configs_keeps_and_reports_them() {
    let mqd = broker_with(STATE);
    let exported = local(&mqd, "export");
    let file = Vec::from_iter(STATE.lines().filter(|line| !line.starts_with("configs"))).join("\n");
    assert_exits(&mqd, &file, "--check", 4, "? topic orders: max.message.bytes=2000");
    assert_exits(&mqd, &file, "--prune", 0, "? queue orders mailers: attempts.max=3");
    assert_eq!(local(&mqd, "export"), exported);
}

#[test]
fn an_acl_can_change_its_semantics_and_a_declared_principal_loses_its_last_acl() {
    let native = format!("{STATE}[[acls]]\nprincipal = 'root'\nresource = 'group:g'\nallow = ['read']\n");
    let as_in_kafka = format!("{native}kafka = true");
    let mqd = broker_with(&native);
    for (file, has_kafka_acl) in [(&as_in_kafka, true), (&native, false)] {
        apply(&mqd, file, "");
        let exported = local(&mqd, "export");
        assert_eq!(exported.matches("group:g").count(), 1, "{exported}");
        assert_eq!(exported.contains("kafka = true"), has_kafka_acl, "{exported}");
    }

    let (without_acls, _) = STATE.split_once("[[acls]]").unwrap();
    apply(&mqd, without_acls, "");
    assert!(!local(&mqd, "export").contains("[[acls]]"));
}

#[test]
fn objects_that_the_file_lacks_are_reported_and_users_and_acls_are_pruned() {
    let others = "[[topics]]\nname = 'other'\n[[queues]]\ntopic = 'other'\ngroup = 'g'\n[[roles]]\nname = 'spare'\n\
                  [[users]]\nname = 'intern'\npassword_env = 'SECRET'\nroles = ['admin']\n\
                  [[acls]]\nprincipal = 'intern'\nresource = 'topic:other'\ndeny = ['write']\n";
    let mqd = broker_with(&format!("{STATE}{others}{MORE}"));
    local(&mqd, "produce other record");
    let file = STATE.replace("deny = [\"write\"]", "deny = [\"write\"]\n[topic_defaults]\nretention.ms = -1");
    let kept = ["role spare", "topic other", "queue other g", "default quota"];
    let pruned =
        ["user intern", "user CN=legacy", "ACL deny intern write", "ACL allow * read", "ACL allow CN=legacy"];

    let printed = apply(&mqd, &file, "");
    for object in kept.iter().chain(&pruned) {
        assert!(printed.contains(&format!("? {object}")), "{object}: {printed}");
    }
    assert_exits(&mqd, &file, "--check", 4, "are not in the file");
    assert_exits(&mqd, &file, "--check --prune", 3, "- user intern");
    assert!(has_access(&mqd, "intern", PASSWORD));

    let printed = apply(&mqd, &file, "--prune");
    assert!(pruned.iter().all(|object| printed.contains(&format!("- {object}"))), "{printed}");
    let printed = apply(&mqd, &file, "--prune");
    assert_eq!(printed.matches("? ").count(), kept.len() + 1, "{printed}"); // the summary has the mark too
    assert!(printed.contains("made 0 changes") && !local(&mqd, "user list").contains("intern"), "{printed}");
    assert!(local(&mqd, "consume other -o start:end").contains("record"));
}

#[test]
fn no_file_locks_out_the_administrators() {
    let mqd = broker_with(STATE);
    let directory = scratch();
    let exported = local(&mqd, "export");
    let successor = "[[users]]\nname = 'next'\nroles = ['admin']\n";
    for (file, flags, problem) in [
        ("", "--prune", "would have no administrator"),
        ("[[users]]\nname = 'root'", "", "would have no administrator"),
        (successor, "--prune", "no administrator would have a password"),
        (&format!("{successor}[[users]]\nname = 'root'"), "", "no administrator would have a password"),
        (&STATE.replace("name = \"billing\"", "name = 'new'"), "--prune", "no entry in [[users]]"),
        ("[[users]]\nname = 'billing'\nkafka_principal = true", "", "has an account of this name"),
    ] {
        assert_exits(&mqd, file, flags, 1, problem);
    }

    let successor = format!("{successor}password_env = 'SECRET'");
    let path = write(directory.path(), "state.toml", &successor);
    let address = mqd.grpc.to_string();
    let ran =
        run(["--brokers", &address, "--user", "root", "apply", "--prune", path.to_str().unwrap()], PASSWORD);
    assert!(
        String::from_utf8_lossy(&ran.stderr).contains("it applies the file and would be deleted"),
        "{ran:?}"
    );
    assert_eq!(local(&mqd, "export"), exported);

    apply(&mqd, &successor, "--prune");
    assert!(has_access(&mqd, "next", PASSWORD) && !local(&mqd, "user list").contains("root"));
}

#[test]
fn topic_defaults_are_exported_and_need_confirmation_if_they_can_delete_records() {
    let file = |default: &str, configs: &str| {
        format!("[topic_defaults]\n{default}\n[[topics]]\nname = 't'\nconfigs = {{ {configs} }}")
    };
    let mqd = broker_with(&file("retention.ms = -1", ""));
    local(&mqd, "produce t a b");
    assert!(local(&mqd, "export").contains("[topic_defaults]\n\"retention.ms\" = \"-1\"\n"));
    assert_exits(&mqd, "[[topics]]\nname = 't'", "--check", 4, "? topic default retention.ms=-1");
    assert_exits(&mqd, &file("remote.storage.enable = true", ""), "", 1, "line 1");
    assert_exits(&mqd, &file("partitions = 3", ""), "", 1, "line 2");

    let question = "a shorter retention time can delete records: up to 2";
    assert_exits(&mqd, &file("retention.ms = '1h'", ""), "", 2, question);
    assert_exits(&mqd, &file("", ""), "", 2, question);

    // Neither change is dangerous by itself: the topic has its own value, which equals the old default.
    apply(&mqd, file("retention.ms = -1", "retention.ms = -1"), "");
    assert_exits(&mqd, &file("retention.ms = '1h'", ""), "", 2, question);
    apply(&mqd, file("retention.ms = '1h'", ""), "--yes");
    assert!(local(&mqd, "topic defaults -o json").contains("3600000"));
}

#[test]
fn an_existing_queue_keeps_its_start() {
    let file = |configs| {
        format!("[[topics]]\nname = 't'\n[[queues]]\ntopic = 't'\ngroup = 'g'\nconfigs = {{ {configs} }}")
    };
    for (start, other) in [("start = 'latest'", "start = 'earliest'"), ("", "start = 'latest'")] {
        let mqd = broker_with(&file(start));
        assert_eq!(apply(&mqd, file(""), ""), MATCHES);
        assert_exits(&mqd, &file(other), "", 1, "start applies only to a new queue");
    }
}
