"""A real Kubernetes API server on loopback, with etcd, the controllers and the scheduler.

Its processes end with the caller's namespace of processes.
"""

import json
import secrets
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request

WAIT_MAX_S = 300
#: The API server has a certificate of its own CA.
HTTPS = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
)


def wait_for(what, condition):
    deadline = time.monotonic() + WAIT_MAX_S
    while not condition():
        assert time.monotonic() < deadline, f"after {WAIT_MAX_S} s, still waiting for {what}"
        time.sleep(0.5)


def is_ok(request):
    try:
        return HTTPS.open(request, timeout=10).status == 200
    except OSError:
        return False


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


class ControlPlane:
    def __init__(self, directory):
        self.directory = directory
        self.port = free_port()
        self.token = secrets.token_hex(16)
        self.config = directory / "kubeconfig"

    def start(self):
        client, peer = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
        self.spawn(
            f"etcd --data-dir=etcd --listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer} "
            f"--initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"
        )

        subprocess.run(["openssl", "genrsa", "-out", self.directory / "accounts.key", "2048"], check=True, capture_output=True)
        (self.directory / "tokens").write_text(f"{self.token},admin,1,system:masters\n")
        self.spawn(
            f"kube-apiserver --etcd-servers={client} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={self.port} "
            "--endpoint-reconciler-type=none --cert-dir=api --token-auth-file=tokens --authorization-mode=RBAC "
            "--service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key "
            "--kubelet-preferred-address-types=InternalIP --service-cluster-ip-range=10.0.0.0/24 --feature-gates=PodTopologyLabelsAdmission=true"
        )
        wait_for("the API server", lambda: is_ok(self.request("GET", "/readyz")))

        cluster = {"server": f"https://127.0.0.1:{self.port}", "insecure-skip-tls-verify": True}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.config.touch(0o600)
        self.config.write_text(json.dumps(config))
        for program in ["kube-controller-manager", "kube-scheduler"]:
            self.spawn(f"{program} --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false")

    def spawn(self, line, name=None):
        command = line.split()
        with (self.directory / f"{name or command[0]}.log").open("w") as log:
            subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)

    def request(self, method, path, body=None):
        headers = {"authorization": f"Bearer {self.token}", "content-type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        return urllib.request.Request(f"https://127.0.0.1:{self.port}{path}", data, headers, method=method)

    def call(self, method, path, body=None):
        """Returns the answer, or None if the object does not exist."""
        try:
            return json.load(HTTPS.open(self.request(method, path, body), timeout=60))
        except urllib.error.HTTPError as error:
            assert error.code == 404, f"{method} {path}: {error.read()}"
            return None

    def get(self, path):
        return self.call("GET", path)

    def create_namespace(self, name):
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
