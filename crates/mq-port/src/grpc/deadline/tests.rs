//! The header `grpc-timeout`.

use super::time_left;
use std::time::Duration;
use tonic::metadata::MetadataMap;

fn left(timeout: &str) -> Option<Duration> {
    let mut metadata = MetadataMap::new();
    metadata.insert("grpc-timeout", timeout.parse().expect("ASCII"));
    time_left(metadata.as_ref())
}

#[test]
fn a_tenth_of_the_timeout_but_at_most_100_ms_is_kept_for_the_response() {
    for (timeout, left_us) in [
        ("2H", 7_199_900_000),
        ("2M", 119_900_000),
        ("2S", 1_900_000),
        ("200m", 180_000),
        ("200u", 180),
        ("20000000n", 18_000),
        ("0S", 0),
    ] {
        assert_eq!(left(timeout), Some(Duration::from_micros(left_us)), "{timeout}");
    }
}

#[test]
fn a_missing_or_malformed_timeout_is_no_deadline() {
    assert_eq!(time_left(MetadataMap::new().as_ref()), None);
    for timeout in ["", "S", "12", "1s", "+1S", "-1S", "1.5S", "123456789S"] {
        assert_eq!(left(timeout), None, "{timeout}");
    }
}
