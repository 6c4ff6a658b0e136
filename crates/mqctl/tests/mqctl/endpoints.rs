//! Parsing of broker addresses.

use mqctl::endpoint::endpoint;

#[test]
fn an_address_is_completed() {
    for (given, expected) in [
        ("localhost", "localhost:9650"),
        ("broker-1.example_net.org:1234", "broker-1.example_net.org:1234"),
        ("127.0.0.1", "127.0.0.1:9650"),
        ("http://127.0.0.1:1234/", "127.0.0.1:1234"),
        ("http://localhost", "localhost:9650"),
        ("::1", "[::1]:9650"),
        ("[::1]", "[::1]:9650"),
        ("[::1]:1234", "[::1]:1234"),
    ] {
        assert_eq!(endpoint(given).as_deref(), Ok(expected), "{given}");
    }
}

#[test]
fn an_invalid_address_is_refused_with_the_valid_forms() {
    for given in [
        ":9650",
        "a:",
        "a:0",
        "a:65536",
        "a:b",
        "a b",
        "a:1 b:2",
        "a;b",
        "a/b",
        "user@a",
        "[::1",
        "[a]:1",
        "[]",
        "http://",
        "grpc://a:1",
    ] {
        let refused = endpoint(given).expect_err(given);
        assert!(
            refused.starts_with(&format!("{given:?} is not")) && refused.contains("host:port"),
            "{refused}"
        );
    }
    assert!(endpoint("https://a:1").expect_err("TLS has options of its own").contains("--tls"));
}
