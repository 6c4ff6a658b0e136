"""Installs and upgrades the Helm chart on a real Kubernetes cluster, in namespaces that the test makes.

Usage: chart.py IMAGE CHART DIRECTORY. It needs root, and the programs that crates/xtask/src/chart.rs lists. The logs stay in
DIRECTORY.
"""

import base64
import contextlib
import itertools
import json
import os
import shlex
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from pathlib import Path

import nodes
from control_plane import ControlPlane, wait_for

ROOT = Path(__file__).resolve().parents[2]
NAMESPACE = "shop"
NODES_COUNT = 4
#: The last release whose deploy/kubernetes.yaml was written by hand.
RELEASE_WITHOUT_CHART = "e63fa5b8"
#: The last release whose chart left the update strategy to Kubernetes' defaults.
RELEASE_WITHOUT_STRATEGY = "66e62422"
STATE = """
[[topics]]
name = "declared"
[[users]]
name = "billing"
password_file = "/passwords/billing"
roles = ["reader"]
"""


class Installation:
    def __init__(self, api, image, chart):
        self.api, self.image, self.chart = api, image, chart

    def run(self, *command, namespace=NAMESPACE, check=True, text=None):
        home = str(self.api.directory)
        environment = {"PATH": os.environ["PATH"], "HOME": home, "KUBECONFIG": str(self.api.config)}
        line = [command[0], "-n", namespace, *command[1:]]
        ran = subprocess.run(line, check=False, env=environment, input=text, capture_output=True, text=True, timeout=120)
        assert ran.returncode == 0 or not check, f"{command}: {ran.stderr}"
        return ran

    def upgrade(self, values, *flags, **options):
        command = ["helm", "upgrade", "--install", "mq", self.chart, "--values=-", *flags]
        return self.run(*command, text=json.dumps({"image": self.image, **values}), **options)

    def objects(self, kind, namespace=NAMESPACE):
        return {item["metadata"]["name"]: item for item in self.api.get(f"/api/v1/namespaces/{namespace}/{kind}")["items"]}

    def secrets(self):
        return {name: secret["data"] for name, secret in self.objects("secrets").items() if name.startswith("mq-")}

    def pod_ids(self):
        return {pod["metadata"]["uid"] for name, pod in self.objects("pods").items() if name.removeprefix("mq-").isdigit()}

    def wait_for_status(self, namespace=NAMESPACE, **expected):
        """Waits until Kubernetes has acted on the latest version of the StatefulSet, and its status has these fields."""

        def is_reached():
            brokers = self.api.get(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/mq")
            return (expected | {"observedGeneration": brokers["metadata"]["generation"]}).items() <= brokers["status"].items()

        wait_for(f"brokers with {expected}", is_reached)

    def wait_for_brokers(self, count):
        self.wait_for_status(replicas=count, readyReplicas=count, updatedReplicas=count)

    def wait_for_schedule(self, every):
        def results():
            return [job["status"].get("succeeded") for job in self.api.get(f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs")["items"]]

        wait_for("the job for backups", lambda: results() == [1])
        assert f"every {every}" in self.local("backup status")

    def local(self, line):
        return self.run("kubectl", "exec", "mq-1", "--", "mqctl", "--local=/data", *line.split()).stdout

    def start_client(self):
        """Starts a pod with the label and the copy of the CA that the manual asks for."""
        ca = self.api.directory / "ca.crt"
        ca.write_bytes(base64.b64decode(self.secrets()["mq-ca"]["ca.crt"]))
        self.run("kubectl", "create", "configmap", "ca", f"--from-file={ca}")
        brokers = self.objects("pods")["mq-1"]["spec"]
        container = {"name": "client", "image": nodes.IDLE_IMAGE, "volumeMounts": [{"name": "ca", "mountPath": "/ca"}]}
        spec = {
            "containers": [container | {"securityContext": brokers["containers"][0]["securityContext"]}],
            "securityContext": brokers["securityContext"],
            "automountServiceAccountToken": False,
            "volumes": [{"name": "ca", "configMap": {"name": "ca"}}],
        }
        metadata = {"name": "client", "labels": {"mq-client": "true"}}
        self.api.call("POST", f"/api/v1/namespaces/{NAMESPACE}/pods", {"metadata": metadata, "spec": spec})
        self.run("kubectl", "wait", "pod/client", "--for=condition=Ready", "--timeout=100s")

    def client(self, line, user="admin", password=None, check=True):
        password = password or base64.b64decode(self.secrets()["mq-admin"]["admin.password"]).decode()
        login = [f"--brokers=mq.{NAMESPACE}.svc:9650", "--ca=/ca/ca.crt", f"--user={user}", "--password-file=/proc/self/fd/0"]
        return self.run("kubectl", "exec", "-i", "client", "--", "mqctl", *login, *line.split(), text=password, check=check)


def install_with_only_the_image(mq):
    mq.upgrade({})
    mq.wait_for_brokers(3)
    mq.start_client()
    mq.client("topic create orders -p 6")
    assert "UNAUTHENTICATED" in mq.client("topic list", password="a wrong password", check=False).stderr
    assert mq.local("cluster health") == "healthy\n"

    secrets, pod_ids = mq.secrets(), mq.pod_ids()
    mq.upgrade({})
    mq.wait_for_brokers(3)
    assert (mq.secrets(), mq.pod_ids()) == (secrets, pod_ids)


def start_store(mq):
    """Returns the chart's values for a bucket of a new MinIO server."""
    (mq.api.directory / "store/backups").mkdir(parents=True)
    settings = "MINIO_ROOT_USER=tester MINIO_ROOT_PASSWORD=a-long-secret MINIO_UPDATE=off MINIO_BROWSER=off"
    mq.api.spawn(f"env {settings} HOME={mq.api.directory} minio server store --address={nodes.ADDRESS}:9000", "minio")
    credentials = ["--from-literal=AWS_ACCESS_KEY_ID=tester", "--from-literal=AWS_SECRET_ACCESS_KEY=a-long-secret"]
    mq.run("kubectl", "create", "secret", "generic", "store", *credentials)
    return {"url": f"s3://backups/mq?endpoint=http://{nodes.ADDRESS}:9000", "credentialsSecret": "store", "every": "1h"}


def restart_with_all_options(mq):
    mq.run("kubectl", "create", "secret", "generic", "passwords", "--from-literal=billing=a long password")
    values = {
        "state": {"file": STATE, "passwordSecret": "passwords"},
        "placement": {"zonesAsRacks": True},
        "externalKafka": {"domain": "mq.example"},
        "backups": start_store(mq),
        "podLabels": {"team": "platform"},
        "serviceAccount": {"create": True, "annotations": {"example.com/role": "backups"}},
        "extraVolumes": [{"name": "extra", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
        "config": {"limits.request_bytes_max": 32 << 20, "log.syncfs": False},
    }
    secrets, pod_ids = mq.secrets(), mq.pod_ids()
    results, done = [], threading.Event()

    def produce():
        while not done.wait(0.05):
            results.append(mq.client(f"produce orders record-{len(results)}", check=False))

    producer = threading.Thread(target=produce)
    producer.start()
    try:
        mq.upgrade(values)
        mq.wait_for_brokers(3)
    finally:
        done.set()
        producer.join()
    errors = [ran.stderr for ran in results if ran.returncode]
    assert results and not errors, errors
    assert mq.secrets() == secrets and not mq.pod_ids() & pod_ids

    assert "declared" in mq.client("topic list", "billing", "a long password").stdout
    racks = [broker["rack"] for broker in json.loads(mq.local("cluster info -o json"))["brokers"]]
    assert racks == ["zone-1", "zone-2", "zone-0"], racks
    mq.wait_for_schedule("1h")
    assert mq.objects("pods")["mq-1"]["spec"]["serviceAccountName"] == "mq"
    assert mq.objects("serviceaccounts")["mq"]["metadata"]["annotations"]["example.com/role"] == "backups"
    mq.local("export /extra/state.toml")  # fails unless the volume is mounted, because the root file system is read-only
    with socket.create_connection((mq.objects("pods")["mq-2"]["status"]["podIP"], 9094), timeout=60) as plain:
        context = ssl.create_default_context(cafile=mq.api.directory / "ca.crt")
        context.wrap_socket(plain, server_hostname="mq-2.mq.example").close()
    return values, [f"record-{number}" for number in range(len(results))]


def scale_up_and_down(mq, values):
    pod_ids = mq.pod_ids()
    mq.upgrade(values | {"replicas": 4})
    mq.wait_for_brokers(4)
    assert pod_ids < mq.pod_ids()
    mq.local("partition move orders/0 --to 4,2,3")

    refusal = mq.upgrade(values, check=False)
    assert refusal.returncode != 0 and "broker 4 still has its data" in refusal.stderr
    steps = [line.split(maxsplit=3)[3] for line in refusal.stderr.splitlines() if line.startswith("  kubectl")]
    assert len(steps) == 3, refusal.stderr
    for step in steps:
        if step.startswith("exec"):
            mq.local(step.partition("/data ")[2])
        else:
            mq.run("kubectl", *step.split())
    mq.upgrade(values)
    mq.wait_for_brokers(3)


def upgrade_with_a_broker_down(mq, values):
    """Follows the steps that the refusal prints."""
    mq.run("kubectl", "cordon", "node-1")
    mq.run("kubectl", "delete", "pod", "mq-1")
    mq.wait_for_status(replicas=3, readyReplicas=2)
    mq.upgrade(values)

    values = values | {"podAnnotations": {"repaired": "yes"}}
    assert "mq-1 is not ready" in mq.upgrade(values, check=False).stderr
    mq.upgrade(values | {"updateStrategy": "OnDelete"})
    mq.wait_for_status()
    assert "mq-1 is not ready" in mq.upgrade(values, check=False).stderr
    assert not [name for name, pod in mq.objects("pods").items() if "deletionTimestamp" in pod["metadata"]]
    mq.client("topic create available")

    mq.run("kubectl", "delete", "pod", "mq-1")
    mq.run("kubectl", "uncordon", "node-1")
    mq.wait_for_status(readyReplicas=3, updatedReplicas=1)
    mq.upgrade(values)
    mq.wait_for_brokers(3)
    return values


def schedule_backups_after_a_password_change(mq, values):
    mq.local("user alter admin --new-password-file /passwords/billing")
    mq.upgrade(values | {"backups": values["backups"] | {"every": "2h"}})
    mq.wait_for_schedule("2h")

    # The job mounts a certificate from cert-manager in the same way.
    (mq.api.directory / "ca.key").write_bytes(base64.b64decode(mq.secrets()["mq-ca"]["ca.key"]))
    request = (
        "openssl req -x509 -CA ca.crt -CAkey ca.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc "
        "-keyout tls.key -out tls.crt -subj /CN=admin -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=clientAuth"
    )
    subprocess.run(request.split(), cwd=mq.api.directory, check=True, capture_output=True)
    files = [f"--cert={mq.api.directory}/tls.crt", f"--key={mq.api.directory}/tls.key"]
    mq.run("kubectl", "create", "secret", "tls", "operator", *files)
    mq.upgrade(values | {"backups": values["backups"] | {"every": "3h", "certificateSecret": "operator"}})
    mq.wait_for_schedule("3h")


def reinstall(mq, values):
    """The probes must not depend on the initial password, and the kept volumes must fit the kept secrets."""
    secrets = mq.secrets()
    mq.run("helm", "uninstall", "mq")
    wait_for("the end of the brokers", lambda: not mq.pod_ids())
    mq.upgrade(values)
    mq.wait_for_brokers(3)
    assert mq.secrets() == secrets
    assert "orders" in mq.client("topic list", password="a long password").stdout
    mq.wait_for_schedule("1h")


def render_names(mq):
    """As a subchart, it must leave the release's name to its parent."""
    parent = mq.api.directory / "parent"
    (parent / "charts").mkdir(parents=True)
    shutil.copy(mq.chart, parent / "charts")
    dependency = {"name": "mq", "version": "*", "condition": "mq.enabled"}
    (parent / "Chart.yaml").write_text(
        json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]})
    )
    rendered = mq.run("helm", "template", "shop", str(parent), "--set=mq.image=mq,mq.enabled=true").stdout
    assert "name: shop-mq\n" in rendered and "name: shop\n" not in rendered

    for name in ["a" * 47, "1shop", "my.shop"]:
        assert "set fullnameOverride" in mq.run("helm", "template", name, mq.chart, "--set=image=mq", check=False).stderr


def adopt_the_older_manifest(mq):
    """The claims of this namespace get no volumes, so its pods never start, and only the objects are compared."""
    namespace = "older"
    mq.api.create_namespace(namespace)
    manifest = subprocess.check_output(["git", "show", f"{RELEASE_WITHOUT_CHART}:deploy/kubernetes.yaml"], cwd=ROOT, text=True)
    mq.run("kubectl", "apply", "-f", "-", text=manifest, namespace=namespace)
    wait_for("the older pods", lambda: len(mq.objects("pods", namespace)) == 3)

    def identities():
        kinds = "statefulsets,services,persistentvolumeclaims,networkpolicies,poddisruptionbudgets"
        return mq.run("kubectl", "get", kinds, "-o=custom-columns=:.metadata.name,:.metadata.uid", namespace=namespace).stdout

    before = identities()
    mq.run("kubectl", "apply", "-f", str(ROOT / "deploy/kubernetes.yaml"), namespace=namespace)
    flags = ["--take-ownership", "--force-conflicts"]
    assert "would not trust" in mq.upgrade({}, *flags, namespace=namespace, check=False).stderr
    mq.upgrade({"tls": {"source": "secrets"}, "adminSecret": "mq-admin"}, *flags, namespace=namespace)
    assert identities() == before and "data-mq-3" in before


def install_the_older_chart(mq, namespace):
    source = mq.api.directory / namespace
    source.mkdir()
    archive = subprocess.check_output(["git", "archive", RELEASE_WITHOUT_STRATEGY, "deploy"], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
    mq.api.create_namespace(namespace)
    Installation(mq.api, mq.image, str(source / "deploy/chart")).upgrade({}, namespace=namespace)


def upgrade_with_any_brokers_down(mq):
    """The pods of this namespace never start. The test sets their readiness, and Kubernetes' controller deletes them."""
    namespace = "degraded"
    install_the_older_chart(mq, namespace)

    def pod_ids():
        return {name: pod["metadata"]["uid"] for name, pod in mq.objects("pods", namespace).items()}

    def set_ready(flags):
        """Replaces the pods first, so that no earlier rolling restart continues."""
        mq.wait_for_status(namespace)
        mq.run("kubectl", "delete", "pods", "--all", namespace=namespace)
        wait_for("the pods", lambda: len(pod_ids()) == 3)
        for number, is_ready in enumerate(flags, 1):
            patch = json.dumps({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}})
            mq.run("kubectl", "patch", "pod", f"mq-{number}", "--subresource=status", "--patch", patch, namespace=namespace)
        mq.wait_for_status(namespace, availableReplicas=sum(flags))

    # The remedy of the refusal must also work for the first upgrade from the older chart.
    set_ready([False, True, True])
    before = pod_ids()
    values = {"podLabels": {"round": "first"}}
    refusal = mq.upgrade(values, "--reuse-values", namespace=namespace, check=False).stderr
    [patch] = [shlex.split(line) for line in refusal.splitlines() if " patch " in line]
    mq.run("kubectl", *patch[3:], namespace=namespace)
    mq.upgrade(values | {"updateStrategy": "OnDelete"}, namespace=namespace)
    mq.wait_for_status(namespace)
    assert pod_ids() == before

    for round_number, flags in enumerate(itertools.product([False, True], repeat=3)):
        set_ready(flags)
        before = pod_ids()
        upgrade = mq.upgrade({"podLabels": {"round": str(round_number)}}, namespace=namespace, check=False)
        mq.wait_for_status(namespace)
        stopped = [number for number in [1, 2, 3] if flags[number - 1] and pod_ids().get(f"mq-{number}") != before[f"mq-{number}"]]
        assert stopped == ([3] if all(flags) else []), (flags, stopped)

        # If only the brokers with the highest ids are down, Kubernetes replaces those first, which repairs a failed upgrade.
        is_safe = list(flags) == sorted(flags, reverse=True)
        assert upgrade.returncode == 0 if is_safe else "is not ready" in upgrade.stderr, (flags, upgrade.stderr)
    mq.upgrade({"updateStrategy": "OnDelete"}, namespace=namespace)
    mq.run("helm", "uninstall", "mq", namespace=namespace)


def request_certificates(mq):
    """cert-manager does not run, so the definition of its resource accepts any fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"kind": "Certificate", "plural": "certificates"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = {"metadata": {"name": "certificates.cert-manager.io"}, "spec": spec}
    mq.api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    namespace = "issued"
    path = f"/apis/cert-manager.io/v1/namespaces/{namespace}/certificates"
    mq.api.create_namespace(namespace)
    wait_for("the resource Certificate", lambda: mq.api.get(path))

    names, addresses = ["mq.example", "192.0.2.7.example", "*.example"], ["192.0.2.7", "2001:db8::7", "::1"]
    values = {
        "tls": {"source": "cert-manager", "issuerRef": {"name": "ca"}, "extraHosts": addresses + names},
        "backups": {"url": "/backups"},
        "serviceAccount": {"name": "existing"},
    }
    mq.upgrade(values, namespace=namespace)
    requests = {item["metadata"]["name"]: item["spec"] for item in mq.api.get(path)["items"]}
    for request in [requests[f"mq-{number}"] for number in [1, 2, 3]]:
        assert request["ipAddresses"] == addresses, request
        assert [name for name in request["dnsNames"] if name in addresses + names] == names, request

    [job] = mq.api.get(f"/apis/batch/v1/namespaces/{namespace}/jobs")["items"]
    sources = job["spec"]["template"]["spec"]["volumes"][0]["projected"]["sources"]
    assert requests["mq-backups"]["commonName"] == "admin"
    assert [source["secret"]["name"] for source in sources] == ["mq-1", requests["mq-backups"]["secretName"]]

    brokers = mq.api.get(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/mq")
    assert brokers["spec"]["template"]["spec"]["serviceAccountName"] == "existing"
    assert "existing" not in mq.objects("serviceaccounts", namespace)
    annotated = values | {"serviceAccount": {"annotations": {"example.com/role": "backups"}}}
    assert "serviceAccount.create" in mq.upgrade(annotated, namespace=namespace, check=False).stderr
    mq.run("helm", "uninstall", "mq", namespace=namespace)


def check(image, chart, directory):
    nodes.prepare_network()
    api = ControlPlane(directory)
    api.start()
    api.create_namespace(NAMESPACE)
    mq = Installation(api, image, chart)
    render_names(mq)
    adopt_the_older_manifest(mq)
    print("an installation from the older manifest keeps its objects and volumes", flush=True)
    upgrade_with_any_brokers_down(mq)
    print("whichever brokers are down, an upgrade stops no further one", flush=True)
    request_certificates(mq)
    print("cert-manager is asked for the names, the addresses and the backup job's certificate", flush=True)

    nodes.start(api, image, NODES_COUNT)
    for number in range(1, NODES_COUNT + 1):
        nodes.add_volume(api, number, NAMESPACE, f"data-mq-{number}")
    try:
        install_with_only_the_image(mq)
        print("three brokers have TLS and a password, and an upgrade changes no secret", flush=True)
        values, records = restart_with_all_options(mq)
        print(f"a rolling restart has applied the options, and refused none of {len(records)} writes", flush=True)
        scale_up_and_down(mq, values)
        assert sorted(mq.client("consume orders -o start:end").stdout.split()) == sorted(records)
        print("a fourth broker was added, and removed only after its data had moved", flush=True)
        values = upgrade_with_a_broker_down(mq, values)
        print("with one broker down, an upgrade was refused, and the printed steps have completed it", flush=True)
        schedule_backups_after_a_password_change(mq, values)
        print("the backup job has worked after a change of the password", flush=True)
        reinstall(mq, values)
        print("a changed password and the data have survived an uninstall", flush=True)
    finally:
        (directory / "events.log").write_text(mq.run("kubectl", "get", "events,pods", check=False).stdout)


def main():
    image, chart, directory = sys.argv[1], sys.argv[2], Path(sys.argv[3]).resolve()
    if os.getpid() == 1:
        return check(image, chart, directory)

    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    # Whatever the cluster starts, mounts or routes ends with these namespaces. Only the cgroups of its containers remain.
    namespaces = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    earlier = container_cgroups()
    ran = subprocess.run([*namespaces, sys.executable, "-B", *sys.argv], check=False)
    for cgroup in container_cgroups() - earlier:
        with contextlib.suppress(OSError):
            cgroup.rmdir()
    sys.exit(ran.returncode)


def container_cgroups():
    return {path for pattern in ["k8s.io/*/", "*/k8s.io/*/"] for path in Path("/sys/fs/cgroup").glob(pattern)}


if __name__ == "__main__":
    main()
