//! The checks that are particular to one library: its own tests, its type checker, and the job benchmark's client.

use crate::scene::Scene;
use mq_tests::process::{program, scratch};
use mq_tests::secured::Secured;
use mq_tests::toolchain::run_to_success;

pub(crate) fn check(scene: &mut Scene) {
    for line in scene.language.checks {
        let mut command = scene.language.command(line);
        command.env("MQD", program("mqd"));
        run_to_success(command);
    }
    if scene.language.name == "Python" {
        test_python(scene, None);
    }
}

/// Runs the tests of the Python package on the oldest libraries that `proto/python/pyproject.toml` allows.
pub(crate) fn python_with_oldest_libraries(scene: &mut Scene) {
    let mut install =
        scene.language.command(".venv/bin/pip install --only-binary :all: --upgrade --target oldest");
    install.args(["grpcio==1.84.0", "protobuf==6.33.0"]).env_remove("PIP_CONSTRAINT");
    run_to_success(install);
    scene.replace_topic("orders", 1); // the README's example expects it to be empty
    test_python(scene, Some("oldest"));
}

/// `libraries` is a directory whose packages take precedence over those of the virtual environment.
fn test_python(scene: &Scene, libraries: Option<&str>) {
    let dir = scratch();
    let secured = Secured::start(dir.path(), &[]);
    secured.admin("topic create hello");
    let password = secured.admin("user create shop --role writer --generate-password");

    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/languages");
    for (runner, path) in [
        (".venv/bin/python -B", "package.py"),
        (".venv/bin/python -B", "python/leaving.py"),
        (".venv/bin/python -B -m pytest -p no:cacheprovider", "python"),
    ] {
        let mut command = scene.language.command(runner);
        command.arg(format!("{tests}/{path}")).envs(libraries.map(|path| ("PYTHONPATH", path)));
        command.env("MQD", program("mqd")).env("MQ_BROKERS", scene.endpoints.join(","));
        command.env("SECURED_BROKER", secured.mqd.grpc.to_string());
        command.env("SECURED_CA", secured.certs.join("ca.crt")).env("SECURED_PASSWORD", password.trim());
        run_to_success(command);
    }
}
