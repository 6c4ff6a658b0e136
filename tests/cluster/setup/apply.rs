//! `mqctl apply`.

use super::{PASSWORD, STATE, has_access, local, run, try_local, write};
use mq_tests::process::{Mqd, scratch};

pub(super) const MATCHES: &str = "the cluster matches the file\n";

pub(super) fn try_apply(mqd: &Mqd, contents: impl AsRef<[u8]>, flags: &str) -> (i32, String) {
    let directory = scratch();
    write(directory.path(), "saved.password", format!("\u{feff}{PASSWORD}\r\n"));
    let file = write(directory.path(), "state.toml", contents);
    try_local(mqd, format!("apply {} {flags}", file.display()).trim_end())
}

#[track_caller]
pub(super) fn apply(mqd: &Mqd, contents: impl AsRef<[u8]>, flags: &str) -> String {
    let (code, printed) = try_apply(mqd, contents, flags);
    assert_eq!(code, 0, "{printed}");
    printed
        .lines()
        .filter(|line| !line.starts_with("still waiting"))
        .map(|line| format!("{line}\n"))
        .collect()
}

pub(super) fn broker_with(file: &str) -> Mqd {
    let mqd = Mqd::fresh(&[]);
    apply(&mqd, file, "");
    mqd
}

#[test]
fn a_file_is_applied_once_in_whatever_form_it_was_saved() {
    let mqd = Mqd::fresh(&[]);
    let empty = local(&mqd, "export");
    let planned = apply(&mqd, STATE, "--dry-run");
    assert!(
        planned.contains("+ topic orders: partitions=2, max.message.bytes=2000, retention.ms=2592000000\n"),
        "{planned}"
    );
    assert_eq!(local(&mqd, "export"), empty);

    let of_windows = format!("\u{feff}{}", STATE.replace('\n', " \t\r\n"));
    let in_utf16 = Vec::from_iter(of_windows.encode_utf16().flat_map(u16::to_le_bytes));
    let with_files = STATE.replace("password_env = \"SECRET\"", "password_file = 'saved.password'");
    let forms = [of_windows.into_bytes(), in_utf16, with_files.into_bytes(), STATE.trim_end().into()];
    forms.iter().for_each(|form| assert_eq!(apply(&mqd, form, "--dry-run"), planned));
    assert_eq!(apply(&mqd, &forms[1], ""), planned.replace("would make", "made"));
    forms.iter().for_each(|form| assert_eq!(apply(&mqd, form, ""), MATCHES));

    assert!(has_access(&mqd, "billing", PASSWORD) && !has_access(&mqd, "billing", "another password"));
}

#[test]
fn nothing_is_deleted_and_a_change_that_can_delete_records_needs_confirmation() {
    let mqd = Mqd::fresh(&[]);
    apply(&mqd, STATE, "");
    let exported = local(&mqd, "export");
    assert!(apply(&mqd, "", "").contains("made 0 changes"));

    let (topic, queue) = ("[[topics]]\nname = 'orders'", "[[queues]]\ntopic = 'orders'\ngroup = 'mailers'");
    for (item, configs, reason) in [
        (topic, "", "a shorter retention time"),
        (topic, "retention.ms = -1, retention.bytes = '1GB'", "a smaller retention size"),
        (topic, "cleanup.policy = 'compact'", "new or earlier compaction"),
        (topic, "cleanup.policy = 'acked'", "cleanup.policy=acked"),
        (queue, "dead.letters = 'discard'", "dead.letters=discard"),
        (queue, "filter = 'weight > 5'", "a new filter"),
        (queue, "idle.max.ms = '1h'", "deleting the queue when it is unused"),
    ] {
        let (code, printed) =
            try_apply(&mqd, format!("{item}\nconfigs = {{ {configs} }}\n[[topics]]\nname = 'new'"), "");
        assert!(
            code == 2 && printed.contains(&format!("{reason} can delete records")),
            "{configs}: {printed}"
        );
    }
    assert_eq!(local(&mqd, "export"), exported);

    apply(&mqd, STATE.replace("30d", "60d").replace("partitions = 2", "partitions = 3"), "");
    let printed = apply(&mqd, format!("{topic}\nconfigs = {{}}"), "--yes");
    assert!(printed.contains("~ topic orders: retention.ms from 5184000000 to the default\n"), "{printed}");
    assert!(
        local(&mqd, "export")
            .contains("name = \"orders\"\npartitions = 3\nreplication_factor = 3\nconfigs = {}\n")
    );
}

#[test]
fn a_mistake_is_reported_with_its_line_and_nothing_is_changed() {
    let mqd = Mqd::fresh(&[("MQ__LIMITS__CLUSTER_PARTITIONS_MAX", "50")]);
    local(&mqd, "topic create old -p 4");
    let exported = local(&mqd, "export");
    for (last_lines, problem) in [
        ("[[topics]]\nname = 'a", "string"),
        ("[[topics]]\nname = 'a'\npartition = 1", "unknown field `partition`"),
        ("[[topics]]\nname = 'a'\npartitions = -1", "expected u32"),
        ("[[topics]]\nname = 'a b'", "topic"),
        ("[[topics]]\nname = 'orders'", "an earlier item has this name"),
        (
            "[[topics]]\nname = 'a'\n[topics.configs]\nretention.bytes = 5\nretention.ms = 'long'",
            "retention.ms",
        ),
        ("[[topics]]\nname = 'old'\npartitions = 2", "partitions"),
        ("[[topics]]\nname = 'old'\nreplication_factor = 1", "replication factor of 3"),
        ("[[topics]]\nreplication_factor = 2\nname = 'a'", "2 replicas need as many brokers"),
        ("[[topics]]\npartitions = 45\nname = 'a'", "limits.cluster_partitions_max"),
        ("[[queues]]\ngroup = 'g'\ntopic = 'missing'", "has this topic"),
        (
            "[[queues]]\ngroup = 'g'\nconfigs = { dead.letter.topic = 'missing' }\ntopic = 'old'",
            "dead.letter.topic",
        ),
        ("[[queues]]\ngroup = 'g'\ntopic = 'old'\nconfigs = { tries = 3 }", "tries"),
        ("[[users]]\nname = 'u'\nroles = ['missing']", "the role \"missing\""),
        ("[[users]]\nname = 'u'\npassword_env = 'MISSING'", "is not set"),
        ("[[users]]\nname = 'u'\npassword_file = 'missing'", "could not read"),
        ("[[users]]\nname = 'u'\npassword = 's3cret'", "unknown field `password`"),
        ("[[users]]\nname = 'local'", "no user can be named"),
        ("[[acls]]\nresource = 'cluster'\nallow = ['all']\nprincipal = 'missing'", "has this principal"),
        ("[[acls]]\nprincipal = '*'\nallow = ['all']\nresource = 'queue:a'", "expected topic:NAME"),
        ("[[acls]]\nprincipal = '*'\nresource = 'group:a'\nallow = ['write']", "no operation on a group"),
    ] {
        let file = format!("{STATE}{last_lines}");
        let (code, printed) = try_apply(&mqd, &file, "");
        let line = format!("problem: line {}", file.lines().count());
        assert!(code == 1 && printed.contains(&line) && printed.contains(problem), "{last_lines}: {printed}");
        assert!(!printed.contains("s3cret"), "{printed}");
    }
    assert_eq!(local(&mqd, "export"), exported);
}

#[test]
fn an_administrator_can_replace_its_own_password_and_leaves_no_queue_dependent_on_it() {
    let (mqd, directory) = (Mqd::fresh(&[("MQ__SECURITY__INITIAL_PASSWORD", "the old password")]), scratch());
    let file = write(
        directory.path(),
        "state.toml",
        format!("[[users]]\nname = 'admin'\nroles = ['admin']\npassword_env = 'SECRET'\n{STATE}"),
    );
    let arguments = ["--brokers", &mqd.grpc.to_string(), "--user", "admin", "apply", file.to_str().unwrap()];
    let ran = run(arguments, "the old password");
    assert!(ran.status.success() && has_access(&mqd, "admin", PASSWORD), "{ran:?}");
    assert!(!local(&mqd, "queue describe orders mailers").contains("admin"));
}
