//! The configuration of a broker in the image, with the variables that `deploy/Dockerfile` sets.

use crate::config_run::{ConfigRun, line};
use crate::launch::{directory, start};

const DOCKERFILE: &str = include_str!("../../../../deploy/Dockerfile");
/// Every key that the image sets, with another value.
const MOUNTED: &str = "broker.data_dir = '/volume'\ngrpc.listen = '10.0.0.1:7000'\ngrpc.advertise = 'mq:7000'\n\
                       admin.listen = '127.0.0.1:7002'\nsecurity.allow_insecure_listeners = false\ntls.dir = '/certs'\n\
                       broker.drop_in = false\nbroker.drop_in_root = '/'\nsecurity.allow_anonymous = true\n";

/// Adds the variables of the Dockerfile's ENV instructions. The directory of the run stands for the container's root.
pub(crate) fn in_image(run: ConfigRun) -> ConfigRun {
    let run = run.env("MQ_DEFAULT__BROKER__DROP_IN_ROOT", ".");
    let joined = DOCKERFILE.replace("\\\n", " ");
    let pairs = joined.lines().filter_map(|line| line.strip_prefix("ENV ")).flat_map(str::split_whitespace);
    pairs.map(|pair| pair.split_once('=').unwrap()).fold(run, |run, (name, value)| run.env(name, value))
}

/// The printed lines whose values are not the built-in defaults.
fn changed(printed: &str) -> Vec<&str> {
    printed
        .lines()
        .filter(|line| !line.starts_with('#') && line.contains(" # ") && !line.ends_with("# default"))
        .collect()
}

#[test]
fn without_a_file_the_image_serves_its_volume_on_all_addresses() {
    assert!(DOCKERFILE.contains("\nENTRYPOINT [\"mqd\"]\n"), "a flag there would override the file");
    let expected = [
        "data_dir = \"/data\" # MQ_DEFAULT__BROKER__DATA_DIR",
        "drop_in = true # MQ_DEFAULT__BROKER__DROP_IN",
        "drop_in_root = \".\" # MQ_DEFAULT__BROKER__DROP_IN_ROOT",
        "listen = \"0.0.0.0:9650\" # MQ_DEFAULT__GRPC__LISTEN",
        "advertise = \"127.0.0.1:9650\" # MQ_DEFAULT__GRPC__ADVERTISE",
        "listen = [\"0.0.0.0:9092\"] # broker.drop_in",
        "advertise = [\"localhost:9092\"] # broker.drop_in",
        "listen = [\"0.0.0.0:5672\"] # broker.drop_in",
        "listen = \"0.0.0.0:9652\" # MQ_DEFAULT__ADMIN__LISTEN",
        "listen = [\"0.0.0.0:15672\"] # broker.drop_in",
        "allow_insecure_listeners = true # MQ_DEFAULT__SECURITY__ALLOW_INSECURE_LISTENERS",
        "allow_anonymous = false # MQ_DEFAULT__SECURITY__ALLOW_ANONYMOUS",
    ];
    assert_eq!(changed(&in_image(ConfigRun::print()).accepted()), expected);
    assert_eq!(changed(&in_image(ConfigRun::print()).file("broker.id = 2").accepted())[1..], expected);
}

#[test]
fn a_mounted_file_wins_over_every_default_of_the_image() {
    let printed = in_image(ConfigRun::print()).file(MOUNTED).accepted();
    assert_eq!(printed, ConfigRun::print().file(MOUNTED).accepted());
    let insecure = line(&printed, "security", "allow_insecure_listeners");
    assert_eq!(insecure, "allow_insecure_listeners = false # mqd.toml:5");
}

#[test]
fn a_file_that_forbids_insecure_listeners_stops_a_broker_without_tls() {
    let said = in_image(ConfigRun::check()).file("security.allow_insecure_listeners = false").refused();
    assert!(
        said.contains("MQ_DEFAULT__GRPC__LISTEN: grpc.listen is 0.0.0.0:9650, which other machines"),
        "{said}"
    );
}

#[test]
fn variables_and_flags_win_over_the_file_and_the_image() {
    for file in ["", MOUNTED] {
        let run = in_image(ConfigRun::print()).file(file).env("MQ__BROKER__DATA_DIR", "/other");
        let printed = run.flag("--grpc-advertise", "mq1:9650").accepted();
        assert_eq!(line(&printed, "broker", "data_dir"), "data_dir = \"/other\" # MQ__BROKER__DATA_DIR");
        assert_eq!(line(&printed, "grpc", "advertise"), "advertise = \"mq1:9650\" # --grpc-advertise");
    }
}

#[test]
fn a_copy_of_the_example_file_neither_leaves_the_data_behind_nor_hides_the_broker_silently() {
    let (volume, other) = (directory(), directory());
    let [data, other_data] =
        [&volume, &other].map(|directory| directory.path().join("data").display().to_string());
    let run = |file: &str| in_image(ConfigRun::check()).env("MQ_DEFAULT__BROKER__DATA_DIR", &data).file(file);
    let example = include_str!("../../../../deploy/mqd.example.toml");
    let (_, said) = run(example).accepted_with_warnings();
    assert!(said.contains("grpc.listen is 127.0.0.1:9650, which no client outside the container"), "{said}");

    drop(start(volume.path(), &[]));
    let said = run(example).refused();
    assert!(
        said.contains(&format!("./mq-data, which has no broker's data, while the image's {data} has")),
        "{said}"
    );
    run(example).flag("--data-dir", "./mq-data").accepted_with_warnings();
    run(&format!("broker.data_dir = '{data}/'")).accepted();
    drop(start(other.path(), &[]));
    run(&format!("broker.data_dir = '{other_data}'")).accepted();
}

#[test]
fn a_mistyped_default_is_refused_like_any_variable() {
    let said = ConfigRun::check().env("MQ_DEFAULT__GRPC__LISEN", "127.0.0.1:1").refused();
    assert!(said.ends_with("did you mean \"MQ_DEFAULT__GRPC__LISTEN\"?\n"), "{said}");
}
