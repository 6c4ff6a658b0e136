"""Installs and upgrades the Helm chart on a real Kubernetes cluster, in namespaces that the test makes.

Usage: chart.py IMAGE CHART DIRECTORY. It needs root, and the programs that crates/xtask/src/chart.rs lists. The logs stay in
DIRECTORY.
"""

import base64
import contextlib
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

import nodes
from control_plane import ControlPlane, wait_for

ROOT = Path(__file__).resolve().parents[2]
NAMESPACE = "shop"
NODES_COUNT = 4
#: The last release whose deploy/kubernetes.yaml was written by hand.
RELEASE_WITHOUT_CHART = "e63fa5b8"
#: The last release whose pods stopped after two minutes, even if a quorum needed them.
RELEASE_WITHOUT_HOLD = "66e62422"
#: How long a held stop is observed: longer than the hook's --wait, and than the kubelet's timeout for a call of the runtime.
HOLD_S = 150
#: How long a stop may take that is not held: the hook's --delay and --wait, a last check, and broker.stop_timeout.
STOP_MAX_S = 110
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

    def wait_for_stop(self, pod_ids):
        began = time.monotonic()
        while self.pod_ids() & pod_ids:
            assert time.monotonic() - began < STOP_MAX_S, f"after {STOP_MAX_S} s, a broker has not stopped"
            time.sleep(0.5)

    def pod(self, name):
        return self.api.get(f"/api/v1/namespaces/{NAMESPACE}/pods/{name}")

    def stop(self, name):
        pod_id = self.pod(name)["metadata"]["uid"]
        self.run("kubectl", "delete", "pod", name, "--wait=false")
        self.wait_for_stop({pod_id})

    def container(self, name):
        """The status of a broker's container, which is empty until the pod has one."""
        return (self.pod(name) or {}).get("status", {}).get("containerStatuses", [{}])[0]

    @contextlib.contextmanager
    def first_broker_down(self):
        self.run("kubectl", "cordon", "node-1")
        self.stop("mq-1")
        self.wait_for_status(replicas=3, readyReplicas=2)
        yield
        self.run("kubectl", "uncordon", "node-1")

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

    def client(self, line, user="admin", password=None, check=True, host=f"mq.{NAMESPACE}.svc"):
        password = password or base64.b64decode(self.secrets()["mq-admin"]["admin.password"]).decode()
        login = [f"--brokers={host}:9650", "--ca=/ca/ca.crt", f"--user={user}", "--password-file=/proc/self/fd/0"]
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


def restart_with_a_broker_down(mq, values):
    """The restart begins without Helm, as with Argo CD or `kubectl apply`, so no check in a template can prevent it."""
    mq.client("topic create single -p 3 --replication-factor 1")  # must not hold any stop
    with mq.first_broker_down():
        pod_ids = {mq.pod(name)["metadata"]["uid"] for name in ["mq-2", "mq-3"]}
        mq.run("kubectl", "rollout", "restart", "statefulset/mq")
        wait_for("the deletion of mq-3", lambda: "deletionTimestamp" in mq.pod("mq-3")["metadata"])
        deadline = time.monotonic() + HOLD_S
        while time.monotonic() < deadline:
            assert pod_ids < mq.pod_ids() and "running" in mq.container("mq-3")["state"], "a second broker has stopped"
            mq.client("produce orders held")
            time.sleep(2)

        # New connections reach the terminating broker by its name, and through its external service.
        mq.client("topic create available", host=f"mq-3.mq-brokers.{NAMESPACE}.svc")
        external = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices?labelSelector=kubernetes.io/service-name=mq-3-external"
        [endpoint] = mq.api.get(external)["items"][0]["endpoints"]
        assert endpoint["conditions"]["ready"], endpoint

        # The broker that is down can get the values that repair it.
        values = values | {"podAnnotations": {"repaired": "yes"}}
        mq.upgrade(values)
        mq.wait_for_status()
        mq.stop("mq-1")
        wait_for("the new mq-1", lambda: mq.pod("mq-1"))
        assert mq.pod("mq-1")["metadata"]["annotations"]["repaired"] == "yes" and pod_ids < mq.pod_ids()
    mq.wait_for_brokers(3)
    return values


def force_a_held_stop(mq):
    with mq.first_broker_down():
        pod_ids = mq.pod_ids()
        mq.run("kubectl", "delete", "pod", "mq-3", "--wait=false")
        time.sleep(10)
        mq.run("kubectl", "delete", "pods", "-l", "app.kubernetes.io/name=mq", "--wait=false")
        mq.wait_for_stop(pod_ids)
    mq.wait_for_brokers(3)


@contextlib.contextmanager
def peer_traffic_dropped(*matches):
    """The rules are in the test's own network namespace, which routes between the pods."""
    rules = [["FORWARD", *match.split(), "-p", "tcp", "-m", "multiport", "--ports", "9651", "-j", "DROP"] for match in matches]
    for rule in rules:
        subprocess.run(["iptables", "-I", *rule], check=True, timeout=60)
    yield
    for rule in rules:
        subprocess.run(["iptables", "-D", *rule], check=True, timeout=60)


def stop_without_a_quorum(mq):
    with peer_traffic_dropped("-s 10.88.3.0/24", "-d 10.88.3.0/24"):
        mq.stop("mq-3")  # the others have a quorum without it
        wait_for("the start of mq-3", lambda: "running" in mq.container("mq-3").get("state", {}))
        with peer_traffic_dropped(""):
            pod_ids = {mq.pod(name)["metadata"]["uid"] for name in ["mq-2", "mq-3"]}
            mq.run("kubectl", "delete", "pod", "mq-2", "mq-3", "--wait=false")  # mq-2 has no quorum, and mq-3 is still starting
            mq.wait_for_stop(pod_ids)
    mq.wait_for_brokers(3)


def restart_a_hung_broker(mq):
    """The test has its own namespace of processes, so it sees only its own brokers."""
    process_id = subprocess.check_output(["pgrep", "-f", "^mqd --broker-id=3 "], timeout=60)
    os.kill(int(process_id), signal.SIGSTOP)
    wait_for("the liveness probe to restart mq-3", lambda: mq.container("mq-3")["restartCount"] and mq.container("mq-3")["ready"])
    mq.wait_for_brokers(3)


def roll_back_a_crash_loop(mq, values):
    pod_ids = {mq.pod(name)["metadata"]["uid"] for name in ["mq-1", "mq-2"]}
    mq.upgrade(values | {"config": {"limits.request_bytes_max": "invalid"}})
    wait_for("the crash of mq-3", lambda: mq.container("mq-3").get("lastState", {}).get("terminated", {}).get("exitCode") in [1, 2])
    mq.run("helm", "rollback", "mq")
    mq.wait_for_brokers(3)
    assert pod_ids < mq.pod_ids()


def schedule_backups_after_a_password_change(mq, values):
    mq.local("user alter admin --new-password-file /passwords/billing")
    mq.upgrade(values | {"backups": values["backups"] | {"every": "2h"}})
    mq.wait_for_schedule("2h")


def reinstall(mq, values):
    """The probes must not depend on the initial password, and the kept volumes must fit the kept secrets."""
    secrets = mq.secrets()
    with mq.first_broker_down():
        mq.run("helm", "uninstall", "mq")
        mq.wait_for_stop(mq.pod_ids())
    mq.upgrade(values)
    mq.wait_for_brokers(3)
    assert mq.secrets() == secrets
    assert "orders" in mq.client("topic list", password="a long password").stdout
    mq.wait_for_schedule("1h")


def create_certificate_secret(mq, name, *extensions):
    """Issues a certificate with this common name from the generated CA, and stores it in a secret of the same name."""
    for file in ["ca.crt", "ca.key"]:
        (mq.api.directory / file).write_bytes(base64.b64decode(mq.secrets()["mq-ca"][file]))
    request = (
        "openssl req -x509 -CA ca.crt -CAkey ca.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout tls.key -out tls.crt "
        f"-subj /CN={name} -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=clientAuth,serverAuth"
    )
    additions = [word for extension in extensions for word in ["-addext", extension]]
    subprocess.run(request.split() + additions, cwd=mq.api.directory, check=True, capture_output=True)
    files = [f"--from-file={mq.api.directory / file}" for file in ["ca.crt", "tls.crt", "tls.key"]]
    mq.run("kubectl", "create", "secret", "generic", name, *files)


def schedule_backups_with_provided_certificates(mq, values):
    """The admin secret has an outdated password. The job mounts a certificate from cert-manager in the same way."""
    mq.run("helm", "uninstall", "mq")
    mq.wait_for_stop(mq.pod_ids())
    cluster = base64.b64decode(mq.secrets()["mq-ca"]["cluster.name"]).decode()
    hosts = f"DNS:mq,DNS:mq.{NAMESPACE}.svc,DNS:*.mq-brokers.{NAMESPACE}.svc"
    for number in [1, 2, 3]:
        create_certificate_secret(mq, f"mq-{number}", f"subjectAltName={hosts},URI:urn:mq:{cluster}:broker:{number}")
    create_certificate_secret(mq, "operator")
    backups = values["backups"] | {"every": "3h", "certificateSecret": "operator"}
    mq.upgrade(values | {"tls": {"source": "secrets"}, "config": {"tls.user_rules": "RULE:CN=operator/admin/"}, "backups": backups})
    mq.wait_for_brokers(3)
    mq.wait_for_schedule("3h")


def delete_the_namespace(mq):
    """Kubernetes deletes the services only after the pods."""
    with mq.first_broker_down():
        mq.run("kubectl", "delete", "namespace", NAMESPACE, "--wait=false")
        mq.wait_for_stop(mq.pod_ids())


def refuse_a_backup_job_without_a_certificate(mq):
    for flag in ["--set=tls.source=secrets", r"--set=config.tls\.user_rules=DEFAULT"]:
        command = ["helm", "template", "mq", mq.chart, "--set=image=mq,backups.url=/backups", flag]
        assert "Set backups.certificateSecret" in mq.run(*command, check=False).stderr
        assert "kind: Job" in mq.run(*command, "--set=backups.certificateSecret=operator").stdout
        assert "kind: Job" not in mq.run(*command, "--set=backups.every=").stdout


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
        listed = mq.run("kubectl", "get", kinds, "-o=custom-columns=:.metadata.name,:.metadata.uid", namespace=namespace)
        return set(listed.stdout.split())

    before = identities()
    mq.run("kubectl", "apply", "-f", str(ROOT / "deploy/kubernetes.yaml"), namespace=namespace)
    flags = ["--take-ownership", "--force-conflicts"]
    assert "would not trust" in mq.upgrade({}, *flags, namespace=namespace, check=False).stderr
    mq.upgrade({"tls": {"source": "secrets"}, "adminSecret": "mq-admin"}, *flags, namespace=namespace)
    assert identities() >= before and "data-mq-3" in before


def install_the_older_chart(mq, namespace):
    source = mq.api.directory / namespace
    source.mkdir()
    archive = subprocess.check_output(["git", "archive", RELEASE_WITHOUT_HOLD, "deploy"], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
    mq.api.create_namespace(namespace)
    Installation(mq.api, mq.image, str(source / "deploy/chart")).upgrade({}, namespace=namespace)


def upgrade_the_older_chart_with_a_broker_down(mq):
    """The pods of this namespace never start, so the test sets their readiness."""
    namespace = "degraded"
    install_the_older_chart(mq, namespace)
    wait_for("the pods", lambda: len(mq.objects("pods", namespace)) == 3)

    def set_ready(name):
        patch = json.dumps({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})
        mq.run("kubectl", "patch", "pod", name, "--subresource=status", "--patch", patch, namespace=namespace)

    set_ready("mq-2")
    set_ready("mq-3")
    mq.wait_for_status(namespace, readyReplicas=2)
    assert "is not ready" in mq.upgrade({}, "--reuse-values", namespace=namespace, check=False).stderr
    set_ready("mq-1")
    mq.wait_for_status(namespace, readyReplicas=3)
    mq.upgrade({}, "--reuse-values", namespace=namespace)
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
    upgrade_the_older_chart_with_a_broker_down(mq)
    print("pods that would not hold their stop are replaced only while all are ready", flush=True)
    refuse_a_backup_job_without_a_certificate(mq)
    print("a backup job without a certificate is refused", flush=True)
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
        values = restart_with_a_broker_down(mq, values)
        print("with one broker down, a rolling restart has stopped no other until it was back", flush=True)
        force_a_held_stop(mq)
        print("deleting all pods has ended a held stop", flush=True)
        stop_without_a_quorum(mq)
        print("brokers without a quorum have not held their stop", flush=True)
        roll_back_a_crash_loop(mq, values)
        print("a rollback has replaced only the broker that crashed", flush=True)
        restart_a_hung_broker(mq)
        print("the liveness probe has restarted a hung broker", flush=True)
        schedule_backups_after_a_password_change(mq, values)
        print("the backup job has worked after a change of the password", flush=True)
        reinstall(mq, values)
        print("a changed password and the data have survived an uninstall with a broker down", flush=True)
        schedule_backups_with_provided_certificates(mq, values)
        print("the backup job has worked with provided certificates and tls.user_rules", flush=True)
        delete_the_namespace(mq)
        print("deleting the namespace has stopped the brokers, although one was down", flush=True)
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
