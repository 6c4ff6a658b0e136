//! The configuration of `mqd`, seen from outside: output and exit code for files, environment variables and flags.

use crate::config_run::{ConfigRun, line, values};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const TWO: &str = "[grpc]\nlisten = \"127.0.0.1:1111\"\n\n[broker]\nid = 7\n";

#[test]
fn a_flag_wins_over_the_environment_and_that_over_the_file_and_that_over_the_default() {
    let default = ConfigRun::print().accepted();
    assert_eq!(line(&default, "grpc", "listen"), "listen = \"127.0.0.1:9650\" # default");
    assert_eq!(line(&default, "broker", "id"), "id = 1 # default");
    assert_eq!(line(&default, "broker", "data_dir"), "data_dir = \"./mq-data\" # default");

    let file = ConfigRun::print().file(TWO).accepted();
    assert_eq!(line(&file, "grpc", "listen"), "listen = \"127.0.0.1:1111\" # mqd.toml:2");
    assert_eq!(line(&file, "broker", "id"), "id = 7 # mqd.toml:5");

    let environment = ConfigRun::print().file(TWO).env("MQ__GRPC__LISTEN", "127.0.0.1:2222").accepted();
    assert_eq!(line(&environment, "grpc", "listen"), "listen = \"127.0.0.1:2222\" # MQ__GRPC__LISTEN");
    assert_eq!(line(&environment, "broker", "id"), "id = 7 # mqd.toml:5");

    let all = ConfigRun::print().file(TWO).env("MQ__GRPC__LISTEN", "127.0.0.1:2222");
    let all = all.flag("--grpc-listen", "127.0.0.1:3333").flag("--broker-id", "9").accepted();
    assert_eq!(line(&all, "grpc", "listen"), "listen = \"127.0.0.1:3333\" # --grpc-listen");
    assert_eq!(line(&all, "broker", "id"), "id = 9 # --broker-id");
}

#[test]
fn the_peer_secret_is_never_shown_and_its_file_must_have_one() {
    let printed = ConfigRun::print().env("MQ__PEER__SECRET", "s3cret").accepted();
    assert!(printed.contains("# secret is set by MQ__PEER__SECRET") && !printed.contains("s3cret"));
    assert!(!ConfigRun::print().file("peer.secret = 123456").refused().contains("123456"));

    let with_file = |file| ConfigRun::check().env("MQ__PEER__SECRET_FILE", file);
    assert!(with_file("missing").refused().contains("could not read missing (peer.secret_file)"));
    assert!(with_file("/dev/null").refused().contains("must have exactly one line"));
    assert!(with_file("missing").env("MQ__PEER__SECRET", "s3cret").refused().contains("set one of the two"));
}

#[test]
fn a_printed_configuration_can_be_loaded() {
    let odd = "[broker]\ndata_dir = 'a \"b\" # c\\d'\nrack = \"zone é\"\n[limits]\nrequest_bytes_max = 1234567\n\
               [retention]\ntrash_grace = \"1h 30m\"\n[telemetry]\nlevel = \"warn,mq_raft=debug\"\nformat = \"json\"\n";
    let first = ConfigRun::print().file(odd).accepted();
    assert_eq!(line(&first, "limits", "request_bytes_max"), "request_bytes_max = \"1234567B\" # mqd.toml:5");
    let second = ConfigRun::print().file(&first).accepted();
    assert_eq!(values(&first), values(&second));
    assert!(!second.contains("# default\n"), "every value now comes from the file:\n{second}");
}

#[test]
fn the_example_file_is_what_is_printed_without_any_setting() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/mqd.example.toml");
    let example = std::fs::read_to_string(path).unwrap();
    assert_eq!(
        example,
        ConfigRun::print().accepted(),
        "renew it: mqd --print-config > deploy/mqd.example.toml"
    );
}

#[test]
fn an_unknown_key_is_refused_with_its_line_and_a_suggestion() {
    let said = ConfigRun::check().file("# a comment\n[grpc]\n\nlisen = \"127.0.0.1:1\"\n").refused();
    assert_eq!(said, "mqd: mqd.toml:4: unknown key \"grpc.lisen\"; did you mean \"grpc.listen\"?\n");
    let said = ConfigRun::check().file("[gprc]\nlisten = \"127.0.0.1:1\"\n").refused();
    assert_eq!(said, "mqd: mqd.toml:2: unknown key \"gprc.listen\"; did you mean \"grpc.listen\"?\n");
    let said = ConfigRun::check().file("replication_factor = 1\n").refused();
    let suggestion = "did you mean \"topic_defaults.replication_factor\"?";
    assert_eq!(said, format!("mqd: mqd.toml:1: unknown key \"replication_factor\"; {suggestion}\n"));
    let said = ConfigRun::check().file("[grpc]\n[entirely]\n[grpc.tls]\ncertificate = \"x\"\n").refused();
    assert!(
        said.contains("mqd.toml:2: unknown key \"entirely\"; mqd --print-config shows every key"),
        "{said}"
    );
    assert!(said.contains("mqd.toml:4: unknown key \"grpc.tls.certificate\""), "{said}");
}

#[test]
fn an_unknown_variable_with_our_prefix_is_refused_and_others_are_ignored() {
    let said = ConfigRun::check().env("MQ__GRPC__LISEN", "127.0.0.1:1").refused();
    assert_eq!(
        said,
        "mqd: unknown environment variable MQ__GRPC__LISEN; did you mean \"MQ__GRPC__LISTEN\"?\n"
    );
    ConfigRun::check().env("MQ_BROKERS", "127.0.0.1:1").env("MQUEUE", "x").env("LANG", "C").accepted();
}

#[test]
fn a_variable_with_a_similar_name_is_reported_and_ignored() {
    for name in ["MQ_GRPC_LISTEN", "mq__grpc__listen", "MQ_GRPC__LISTEN"] {
        let output = ConfigRun::check().env(name, "127.0.0.1:1").run();
        let said = String::from_utf8(output.stderr).unwrap();
        let expected = format!(
            "mqd: the environment variable {name} is not read; if it is meant for mqd, write MQ__GRPC__LISTEN\n"
        );
        assert_eq!((output.status.code(), said), (Some(0), expected));
    }
}

#[test]
fn a_memory_budget_below_the_smallest_one_is_refused() {
    for key in ["produce_inflight_bytes_max", "responses_bytes_max", "windows_bytes_max"] {
        let said = ConfigRun::check().file(&format!("[limits]\n{key} = \"64KiB\"")).refused();
        assert!(said.contains(&format!("limits.{key} is 65536 bytes; set it to at least 1MiB")), "{said}");
    }
}

#[test]
fn a_segment_smaller_than_its_preallocation_is_refused_with_its_line() {
    let said = ConfigRun::check().file("[log]\nsegment_bytes = \"1MiB\"").refused();
    assert!(said.contains("mqd.toml:2: log.preallocate_bytes is 16777216 bytes"), "{said}");
    ConfigRun::check().file("[log]\nsegment_bytes = \"1MiB\"\npreallocate_bytes = \"1MiB\"").accepted();
}

#[test]
fn an_invalid_value_is_refused_with_its_line_and_the_expected_type() {
    for (text, expected) in [
        (
            "[grpc]\nlisten = 9650\n",
            "mqd.toml:2: grpc.listen is the number 9650; expected an IP address and a port",
        ),
        (
            "[grpc]\nlisten = \"localhost\"\n",
            "grpc.listen is the string \"localhost\"; expected an IP address",
        ),
        (
            "[broker]\nid = \"1\"\n",
            "mqd.toml:2: broker.id is the string \"1\"; expected a whole number from 1 to",
        ),
        ("[broker]\nid = 1.5\n", "broker.id is a number with a fraction; expected a whole number"),
        ("[broker]\nrack = [\"a\"]\n", "broker.rack is a list; expected a string"),
        ("[broker]\nrack.a = 1\n", "mqd.toml:2: unknown key \"broker.rack.a\""),
        ("broker = 1\n", "mqd.toml:1: \"broker\" is a section; write [broker] on a line of its own"),
        ("[[broker]]\nid = 1\n", "mqd.toml:1: \"broker\" is a section"),
        ("[security]\nallow_insecure_listeners = \"yes\"\n", "expected true or false"),
        (
            "[telemetry]\nlevel = \"inof\"\n",
            "telemetry.level is the string \"inof\"; expected error, warn, info",
        ),
        ("[telemetry]\nformat = \"xml\"\n", "expected \"text\" or \"json\""),
        ("[grpc]\nadvertise = \"http://x:1\"\n", "expected a host and a port"),
        ("[peer]\nseeds = \"a:1\"\n", "expected 2 to 16 different addresses with ports"),
        ("[peer]\nseeds = [\"a:1\", \"b\"]\n", "expected 2 to 16 different addresses with ports"),
        ("[peer]\nseeds = \"a:1, a:1\"\n", "expected 2 to 16 different addresses with ports"),
    ] {
        let said = ConfigRun::check().file(text).refused();
        assert!(said.contains(expected), "{text:?} gives\n{said}not\n{expected}");
    }
    let said = ConfigRun::check().flag("--broker-id", "x").refused();
    assert_eq!(said, "mqd: --broker-id: broker.id is \"x\"; expected a whole number from 1 to 2147483647\n");
    let said = ConfigRun::check().env("MQ__BROKER__ID", "0").refused();
    assert_eq!(
        said,
        "mqd: MQ__BROKER__ID: broker.id is \"0\"; expected a whole number from 1 to 2147483647\n"
    );
}

#[test]
fn sizes_and_durations_are_as_people_write_them() {
    for (written, shown) in [
        ("16MiB", "16MiB"),
        ("1 GiB", "1GiB"),
        ("65536", "64KiB"),
        ("1MB", "1000000B"),
        ("1.5MiB", "1536KiB"),
        ("100000B", "100000B"),
    ] {
        let printed = ConfigRun::print().env("MQ__LIMITS__REQUEST_BYTES_MAX", written).accepted();
        let expected = format!("request_bytes_max = \"{shown}\" # MQ__LIMITS__REQUEST_BYTES_MAX");
        assert_eq!(line(&printed, "limits", "request_bytes_max"), expected);
    }
    for (written, shown) in
        [("90s", "1m 30s"), ("1h30m", "1h 30m"), ("1500ms", "1s 500ms"), ("2days", "2days")]
    {
        let printed = ConfigRun::print().env("MQ__RETENTION__TRASH_GRACE", written).accepted();
        let expected = format!("trash_grace = \"{shown}\" # MQ__RETENTION__TRASH_GRACE");
        assert_eq!(line(&printed, "retention", "trash_grace"), expected);
    }
    for (key, value, expected) in [
        ("MQ__LIMITS__REQUEST_BYTES_MAX", "16 Elephants", "expected a size from 64KiB to 1GiB"),
        ("MQ__LIMITS__REQUEST_BYTES_MAX", "1KiB", "expected a size from 64KiB to 1GiB"),
        ("MQ__LIMITS__REQUEST_BYTES_MAX", "2GiB", "expected a size from 64KiB to 1GiB"),
        ("MQ__LIMITS__REQUEST_BYTES_MAX", "-1", "expected a size from 64KiB to 1GiB"),
        ("MQ__BROKER__STOP_TIMEOUT", "25", "expected a duration from 1s to 10m"),
        ("MQ__BROKER__STOP_TIMEOUT", "1ms", "expected a duration from 1s to 10m"),
        ("MQ__BROKER__STOP_TIMEOUT", "11m", "expected a duration from 1s to 10m"),
    ] {
        let said = ConfigRun::check().env(key, value).refused();
        assert!(said.contains(expected), "{value:?} gives\n{said}");
    }
}

/// TOML keys may contain any text. Line breaks or a megabyte of text would make the message unreadable.
#[test]
fn messages_repeat_long_or_multiline_text_in_one_short_line() {
    let said = ConfigRun::check().file("\"a\\nb\\u0007\" = 1\n").refused();
    assert!(said.starts_with("mqd: mqd.toml:1: unknown key \"a\\nb\\u{7}\"; "), "{said}");
    let said = ConfigRun::check().env("MQ__A\nB", "").refused();
    assert!(said.starts_with("mqd: unknown environment variable MQ__A\\nB; "), "{said}");
    let long = "x".repeat(100_000);
    for text in [format!("{long} = 1\n"), format!("[grpc]\nlisten = \"{long}\"\n"), format!("[{long}\n")] {
        let said = ConfigRun::check().file(&text).refused();
        assert!(said.lines().count() == 1 && said.len() < 1_000, "{} bytes: {:.2000}", said.len(), said);
    }
}

#[test]
fn all_problems_are_reported_at_once_in_the_order_of_the_file() {
    let said = ConfigRun::check().file("[broker]\nid = 0\n[grpc]\nx = 1\n").env("MQ__NO", "").refused();
    let lines: Vec<&str> = said.lines().collect();
    assert_eq!(lines.len(), 3, "{said}");
    assert!(said.contains("MQ__NO"), "{said}");
    let (id, x) = (said.find("mqd.toml:2").unwrap(), said.find("mqd.toml:4").unwrap());
    assert!(id < x, "{said}");
}

#[test]
fn a_file_that_cannot_be_read_is_refused_with_the_reason() {
    let said = ConfigRun::check().flag("--config", "missing.toml").refused();
    assert!(said.contains("could not read the configuration file missing.toml: No such file"), "{said}");
    let said = ConfigRun::check().file("[grpc]\nlisten = \n").refused();
    assert!(said.contains("mqd.toml:2: this is not TOML"), "{said}");
    let said = ConfigRun::check().file("[broker]\nid = 1\nid = 2\n").refused();
    assert!(said.contains("mqd.toml:3: this is not TOML: duplicate key"), "{said}");
    let run = ConfigRun::check().file("");
    let path: PathBuf = run.directory.path().join("mqd.toml");
    std::fs::write(path, b"[broker]\r\n# gr\xfcn\r\n").unwrap();
    let said = run.refused();
    assert!(said.contains("it is not UTF-8 text: line 2"), "{said}");
    let run = ConfigRun::check().file("");
    let utf16 = "\u{feff}[broker]\r\nid = 1\r\nid = 2\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    std::fs::write(run.directory.path().join("mqd.toml"), Vec::from_iter(utf16)).unwrap();
    let said = run.refused();
    assert!(said.contains("mqd.toml:3: this is not TOML: duplicate key"), "UTF-16 is read: {said}");
    let said = ConfigRun::check().file("[broker]\nid\u{a0}= 1\n").refused();
    assert!(said.contains("mqd.toml:2: this is not TOML") && said.contains("U+00A0"), "{said}");
}

#[test]
fn a_listener_that_other_machines_can_reach_is_refused_unless_allowed() {
    for (key, listener) in
        [("MQ__GRPC__LISTEN", "grpc"), ("MQ__PEER__LISTEN", "peer"), ("MQ__ADMIN__LISTEN", "admin")]
    {
        let said = ConfigRun::check().env(key, "192.0.2.1:9000").refused();
        assert!(said.starts_with(&format!("mqd: {key}: {listener}.listen is 192.0.2.1:9000")), "{said}");
        assert!(said.contains("set security.allow_insecure_listeners = true"), "{said}");
        ConfigRun::check()
            .env(key, "192.0.2.1:9000")
            .env("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", "true")
            .accepted();
    }
    // Serving refuses it as well.
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqd"));
    let output = command.env_clear().args(["--grpc-listen", "0.0.0.0:0"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("TLS is not required"));
}

#[test]
fn an_address_that_no_client_could_connect_to_is_not_advertised() {
    let open = || {
        ConfigRun::check()
            .env("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", "true")
            .flag("--grpc-listen", "0.0.0.0:9650")
    };
    assert!(open().refused().contains("set grpc.advertise"));
    let open =
        || open().env("MQ__GRPC__ADVERTISE", "mq.example.org:9650").flag("--peer-listen", "0.0.0.0:9651");
    open().accepted();
    assert!(open().flag("--seeds", "a:1,b:1").refused().contains("set peer.advertise"));
}

#[test]
fn listeners_have_different_addresses() {
    let said = ConfigRun::check().flag("--admin-listen", "127.0.0.1:9650").refused();
    let expected =
        "--admin-listen: admin.listen is 127.0.0.1:9650, and so is grpc.listen; give them different ports";
    assert!(said.contains(expected), "{said}");
    let said = ConfigRun::check().flag("--grpc-listen", "127.0.0.1:9652").refused();
    let expected = "--grpc-listen: grpc.listen is 127.0.0.1:9652, and so is admin.listen";
    assert!(said.contains(expected), "what somebody set is named, not a default: {said}");
    let any = ConfigRun::check().flag("--admin-listen", "127.0.0.1:0").flag("--grpc-listen", "127.0.0.1:0");
    any.accepted();
}

#[test]
fn origins_are_brought_into_the_form_that_browsers_send() {
    let written =
        "HTTPS://App.Example.org:443/, http://localhost:3000,http://[0:0::1]:80,https://10.0.0.1:80";
    let printed = ConfigRun::print().env("MQ__HTTP__ALLOWED_ORIGINS", written).accepted();
    let sent =
        r#"["https://app.example.org", "http://localhost:3000", "http://[::1]", "https://10.0.0.1:80"]"#;
    assert_eq!(values(line(&printed, "http", "allowed_origins")), format!("allowed_origins = {sent}"));
}

#[test]
fn origins_and_hosts_that_would_match_nothing_or_everything_are_refused() {
    let origins = "* null app.example.org https://*.example.org https://a.example/path https://a.example?x ftp://a.example \
                   https:// https://u@a.example https://a.example:0 https://a.example:65536 https://a.example: \
                   https://bücher.example http://::1 http://127.1 https://a..example https://a.example,,https://b.example";
    for origin in origins.split(' ') {
        let said = ConfigRun::check().env("MQ__HTTP__ALLOWED_ORIGINS", origin).refused();
        assert!(
            said.contains("http.allowed_origins is") && said.contains("expected up to 16 origins"),
            "{said}"
        );
    }
    for host in
        "* *. *example.org a.*.org .example.org a.example:9652 http://a.example bücher.example".split(' ')
    {
        let said = ConfigRun::check().env("MQ__HTTP__HOSTS", host).refused();
        assert!(said.contains("http.hosts is") && said.contains("expected up to 16 host names"), "{said}");
    }
    ConfigRun::check().file("http.hosts = ['MQ.example.org.', '*.example.org', '10.0.0.1']").accepted();
}

#[test]
fn a_closed_stdout_is_no_error() {
    let ConfigRun { directory, mut command } = ConfigRun::print();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = command.stdout(writer).stderr(Stdio::piped()).output().unwrap();
    assert_eq!((output.status.code(), String::from_utf8(output.stderr).unwrap().as_str()), (Some(0), ""));
    drop(directory);
}

#[test]
fn each_amqp_listener_is_checked_like_the_other_ports() {
    let listen = |addresses| ConfigRun::check().flag("--amqp-listen", addresses);
    listen("127.0.0.1:5672").env("MQ__AMQP__VHOSTS", "/,staging").accepted();
    listen("0.0.0.0:5672").env("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", "true").accepted();
    for (run, words) in [
        (listen("127.0.0.1:5672,0.0.0.0:5673"), "allow_insecure_listeners"),
        (listen("127.0.0.1:9650"), "different ports"),
        (listen("127.0.0.1:5672").env("MQ__AMQP__VHOSTS", "/,,staging"), "names of 1 to 255 bytes"),
    ] {
        let said = run.refused();
        assert!(said.contains(words), "{said}");
    }
}

#[test]
fn each_kafka_listener_is_checked_like_the_other_ports_and_needs_its_own_endpoint() {
    let listen = |addresses| ConfigRun::check().flag("--kafka-listen", addresses);
    listen("127.0.0.1:9092,[::1]:9092").flag("--kafka-advertise", "localhost:9092,[::1]:9092").accepted();
    let insecure = |run: ConfigRun| run.env("MQ__SECURITY__ALLOW_INSECURE_LISTENERS", "true");
    for (run, words) in [
        (listen("localhost"), "IP addresses with ports"),
        (listen("127.0.0.1:9092,0.0.0.0:9093"), "allow_insecure_listeners"),
        (listen("127.0.0.1:9650"), "different ports"),
        (insecure(listen("0.0.0.0:9092")), "set kafka.advertise"),
        (listen("127.0.0.1:9092,[::1]:9092").flag("--kafka-advertise", "a:1"), "one for each listener"),
    ] {
        let said = run.refused();
        assert!(said.contains(words), "{said}");
    }
}

#[test]
fn the_examples_in_a_refusal_are_valid_for_its_key() {
    for variable in
        ["MQ__LIMITS__MEMORY_BYTES_MAX", "MQ__GROUPS__STATE_BYTES_MAX", "MQ__BROKER__STOP_TIMEOUT"]
    {
        let said = ConfigRun::check().env(variable, "much").refused();
        let (_, examples) = said.split_once("such as \"").unwrap();
        for example in examples.split('"').step_by(2) {
            ConfigRun::print().env(variable, example).accepted();
        }
    }
}

#[test]
fn a_configured_catch_up_rate_remains_a_limit_unless_adaptation_is_requested() {
    let throttled = || ConfigRun::print().file("peer.catch_up_bytes_per_second = \"32MiB\"");
    for (run, expected) in [
        (ConfigRun::print(), "= true"),
        (throttled(), "= false"),
        (throttled().env("MQ__PEER__CATCH_UP_ADAPTIVE", "true"), "= true"),
    ] {
        let printed = run.accepted();
        assert!(line(&printed, "peer", "catch_up_adaptive").contains(expected), "{printed}");
    }
}

#[test]
fn a_removed_key_is_refused_with_its_replacement() {
    for (removed, replacement) in [
        ("answer_bytes_max", "response_bytes_max"),
        ("answers_unread_max", "responses_unread_max"),
        ("positions_max", "followed_partitions_max"),
        ("answers_bytes_max", "responses_bytes_max"),
    ] {
        let said = ConfigRun::check().file(&format!("limits.{removed} = 7")).refused();
        assert!(said.contains(&format!("limits.{replacement}")), "{said}");

        let variable = |key: &str| format!("MQ__LIMITS__{}", key.to_uppercase());
        let said = ConfigRun::check().env(&variable(removed), "7").refused();
        assert!(said.contains(&variable(replacement)), "{said}");
    }
}
