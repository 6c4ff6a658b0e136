"""Runs Compose services that were written for Kafka and RabbitMQ, and compares what is in force with what they ask for.

Usage: drop_in.py [--only WORD] IMAGE COMPOSE...

Each file of `services` is converted as docs/use/compose.md says. Two extension fields describe the test:

- `x-expect` states what the original image does with the file. kafka_checks.py and amqp_checks.py list its keys.
- `x-starts` lists the starts, which use new containers on the same volumes. The default is two starts without changes. In an
  entry, `only` selects some of the services, `change` is merged into each converted service, and `expect` into `x-expect`. With
  `refused`, every container must exit with an error that contains these texts.

Clients run on the host, and at the end in another container. That container mounts this Python, because no image with one is at hand.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from pathlib import Path

import yaml

import amqp_checks
import kafka_checks

HERE = Path(__file__).resolve().parent
PROJECT = "mq-drop-in"
WAIT_MAX_S = 180


def merged(base, change):
    """Merges mappings recursively. A null in `change` removes its key."""
    if not (isinstance(base, dict) and isinstance(change, dict)):
        return change
    result = base | {key: merged(base.get(key), value) for key, value in change.items()}
    return {key: value for key, value in result.items() if value is not None}


def unescaped(value):
    """Compose requires $$ for a dollar sign, in extension fields too."""
    return json.loads(json.dumps(value).replace("$$", "$"))


def converted(file, image, step):
    """Replaces the image and the data volume, and removes the health checks and ZooKeeper. Mounted files stay."""
    names = step.get("only") or [name for name, service in file["services"].items() if "zookeeper" not in service["image"]]
    services = {}
    for name in names:
        service = file["services"][name]
        mounted_files = [volume for volume in service.get("volumes", []) if volume.startswith("./")]
        conversion = {
            "image": image,
            "volumes": [f"{name}:/data", *mounted_files],
            "healthcheck": None,
            "depends_on": [other for other in service.get("depends_on", []) if other in names],
        }
        services[name] = merged(merged(service, conversion), step.get("change", {}))
    return {"services": services, "volumes": dict.fromkeys(file["services"]), "secrets": file.get("secrets", {})}


def run(*command):
    ran = subprocess.run(command, check=False, capture_output=True, text=True, timeout=WAIT_MAX_S)
    assert ran.returncode == 0, f"{' '.join(command)}:\n{ran.stdout}{ran.stderr}"
    return ran.stdout


def start(compose):
    """Yields the status of each container by its ID until the deadline: "starting", "healthy", "unhealthy" or "exited CODE"."""
    run(*compose, "up", "-d")
    containers = run(*compose, "ps", "--all", "-q").split()
    template = "{{if .State.Running}}{{.State.Health.Status}}{{else}}exited {{.State.ExitCode}}{{end}}"
    deadline = time.monotonic() + WAIT_MAX_S
    while time.monotonic() < deadline:
        yield dict(zip(containers, run("docker", "inspect", "--format", template, *containers).splitlines(), strict=True))
        time.sleep(0.5)
    raise AssertionError("the containers are still starting")


def check_healthy_start(compose):
    for statuses in start(compose):
        assert set(statuses.values()) <= {"starting", "healthy"}, f"the start has failed: {list(statuses.values())}"
        if "starting" not in statuses.values():
            return


def check_refused_start(compose, texts):
    statuses = next(statuses for statuses in start(compose) if "starting" not in statuses.values())
    for container, status in statuses.items():
        assert status.startswith("exited") and status != "exited 0", f"the start was not refused with {texts}: {status}"
        log = subprocess.run(["docker", "logs", container], check=True, capture_output=True, text=True, timeout=WAIT_MAX_S).stderr
        assert all(text in log for text in texts), f"the refusal does not name all of {texts}"


def check_clients(expect, side, names):
    """`side` is "host" or "network". The last of `names` is a new topic or queue; the others must have kept their messages."""
    checks = amqp_checks if "amqp" in expect else kafka_checks
    checks.check(expect, side, names)


def check_clients_in_container(image, expect, names):
    directories = {"/usr", "/lib", "/lib64", sys.prefix, sys.base_prefix, str(HERE)}
    mounts = [f"--volume={it}:{it}:ro" for it in directories if Path(it).exists()]
    options = ["--rm", "--no-healthcheck", "--user=0", f"--network={PROJECT}_default", f"--entrypoint={sys.executable}"]
    run("docker", "run", *options, *mounts, image, str(HERE / "drop_in.py"), "--client", json.dumps([expect, "network", names]))


def check_starts(file, path, image, compose):
    starts = file.get("x-starts", [{}, {}])
    names = []
    for number, step in enumerate(starts, 1):
        path.write_text(yaml.safe_dump(converted(file, image, step)))
        # An interrupted run leaves its volumes behind.
        run(*compose, "down", "--remove-orphans", *(["--volumes"] if number == 1 else []))
        if "refused" in step:
            check_refused_start(compose, step["refused"])
            continue

        check_healthy_start(compose)
        expect = unescaped(merged(file["x-expect"], step.get("expect", {})))
        names.append(f"start-{number}")
        check_clients(expect, "host", names)
        if number == len(starts):
            check_clients_in_container(image, expect, [*names, "network"])


def passes(path, image, compose):
    file = yaml.safe_load(path.read_text())
    compose = [*compose, "-p", PROJECT, "-f", str(path)]
    try:
        check_starts(file, path, image, compose)
    except Exception:  # noqa: BLE001 (the other files still run, and the program fails at the end)
        print(run(*compose, "logs", "--no-color", "--tail=15"), traceback.format_exc(), f"{path.stem}: FAILED", sep="\n", flush=True)
        return False
    finally:
        run(*compose, "down", "--volumes")
    print(f"{path.stem}: ok", flush=True)
    return True


def main():
    if sys.argv[1:2] == ["--client"]:
        check_clients(*json.loads(sys.argv[2]))
        return

    parser = argparse.ArgumentParser()
    parser.add_argument("--only", default="", help="a part of the names of the files to run")
    parser.add_argument("image")
    parser.add_argument("compose", nargs="+")
    arguments = parser.parse_args()

    with tempfile.TemporaryDirectory() as directory:
        services = Path(shutil.copytree(HERE / "services", f"{directory}/services"))
        paths = sorted(path for path in services.glob("*.yaml") if arguments.only in path.stem)
        assert paths, f"no file has {arguments.only!r} in its name"
        failed = [path.stem for path in paths if not passes(path, arguments.image, arguments.compose)]
    if failed:
        sys.exit(f"{len(failed)} of {len(paths)} files have failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
