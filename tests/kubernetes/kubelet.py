"""Stands in for the scheduler and the kubelets of one namespace: it runs each pod in Docker, as its spec says.

A real kubelet needs a pause image, a network plugin and a DNS server. This one follows the commands, variables, volumes, probes
and hooks of a pod. It implements neither network policies nor load balancers, and a service's name leads to all its pods.
"""

import base64
import os
import re
import subprocess
import threading
import time
import traceback

from control_plane import is_ok

USER_ID = 65532
#: A directory that all containers have, for a store of backups.
SHARED = "/mnt/shared"
ZONES_COUNT = 3


def docker(*arguments, check=True):
    return subprocess.run(["docker", *arguments], check=check, capture_output=True, text=True, timeout=240)


def directory_for_pods(path):
    path.mkdir(parents=True, exist_ok=True)
    os.chown(path, 0, USER_ID)
    path.chmod(0o2775)
    return path


class Kubelet:
    def __init__(self, api, namespace, directory):
        self.api, self.namespace, self.directory = api, namespace, directory
        self.base = f"/api/v1/namespaces/{namespace}"
        self.network = f"mq-chart-{os.getpid()}"
        self.threads, self.failures = {}, []
        self.stopping = threading.Event()
        self.watcher = threading.Thread(target=self.watch)

    def start(self):
        docker("network", "create", "--internal", self.network)
        self.watcher.start()

    def stop(self):
        self.stopping.set()
        for thread in [self.watcher, *self.threads.values()]:
            thread.join()
        docker("network", "rm", self.network)

    def container(self, pod_name):
        return f"{self.network}-{pod_name}"

    def watch(self):
        while not self.stopping.wait(0.5):
            for pod in self.api.get(f"{self.base}/pods")["items"]:
                if pod["metadata"]["uid"] not in self.threads:
                    self.threads[pod["metadata"]["uid"]] = thread = threading.Thread(target=self.guard, args=[pod["metadata"]["name"]])
                    thread.start()

    def guard(self, name):
        try:
            self.run(name)
        except (AssertionError, OSError, subprocess.SubprocessError) as error:
            self.failures.append(f"{name}: {traceback.format_exc()}{getattr(error, 'stderr', '')}")
            self.remove(name)

    def remove(self, name):
        logs = docker("logs", self.container(name), check=False)
        with (self.directory / f"{name}.log").open("a") as file:
            file.write(logs.stdout + logs.stderr)
        docker("rm", "--force", "--volumes", self.container(name), check=False)

    def schedule(self, path):
        """Gives the pod a node of its own, in the zone of its index."""
        metadata = self.api.get(path)["metadata"]
        zone = int(metadata["labels"].get("apps.kubernetes.io/pod-index", 0)) % ZONES_COUNT
        node = {"name": metadata["uid"], "labels": {"topology.kubernetes.io/zone": f"zone-{zone}"}}
        self.api.call("POST", "/api/v1/nodes", {"metadata": node})
        time.sleep(1)  # the API server looks the node up in a cache
        target = {"kind": "Node", "name": node["name"]}
        self.api.call("POST", f"{path}/binding", {"metadata": {"name": metadata["name"]}, "target": target})
        return self.api.get(path)

    def run(self, name):
        path, container = f"{self.base}/pods/{name}", self.container(name)
        pod = self.schedule(path)
        volumes = {volume["name"]: self.volume(pod, volume) for volume in pod["spec"]["volumes"]}
        for spec in pod["spec"].get("initContainers", []):
            docker("run", "--rm", *self.options(pod, spec, volumes))
        (spec,) = pod["spec"]["containers"]
        docker("run", "--detach", f"--name={container}", *self.aliases(pod), *self.options(pod, spec, volumes))

        has_started = False
        while not self.stopping.wait(1) and "deletionTimestamp" not in self.api.get(path)["metadata"]:
            state = docker("inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", container).stdout.strip()
            if state == "exited 0" and pod["spec"]["restartPolicy"] == "OnFailure":
                self.api.call("PATCH", f"{path}/status", {"status": {"phase": "Succeeded"}})
                return self.remove(name)
            if state.startswith("exited"):
                has_started = False
                time.sleep(3)
                docker("start", container)
            has_started = has_started or self.probe(container, spec, "startupProbe")
            is_ready = has_started and self.probe(container, spec, "readinessProbe")
            assert not is_ready or self.probe(container, spec, "livenessProbe") or not self.probe(container, spec, "readinessProbe")
            conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": pod["metadata"]["creationTimestamp"]}]
            self.api.call("PATCH", f"{path}/status", {"status": {"phase": "Running", "conditions": conditions}})

        if not self.stopping.is_set():
            docker("exec", container, *spec["lifecycle"]["preStop"]["exec"]["command"], check=False)
            docker("stop", f"--time={pod['spec']['terminationGracePeriodSeconds']}", container)
        self.remove(name)
        if not self.stopping.is_set():
            self.api.call("DELETE", path, {"gracePeriodSeconds": 0})

    def probe(self, container, spec, kind):
        probe = spec.get(kind, {})
        if "exec" in probe:
            return docker("exec", container, *probe["exec"]["command"], check=False).returncode == 0
        if "httpGet" in probe:
            request = probe["httpGet"]
            port = next(port["containerPort"] for port in spec["ports"] if port["name"] == request["port"])
            address = self.address(container)
            return bool(address) and is_ok(f"{request['scheme'].lower()}://{address}:{port}{request['path']}")
        return True

    def address(self, container):
        return docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container).stdout.strip()

    def aliases(self, pod):
        """The names that the cluster's DNS would have for the pod."""
        names = []
        for service in self.api.get(f"{self.base}/services")["items"]:
            if service["spec"]["selector"].items() <= pod["metadata"]["labels"].items():
                is_headless = service["spec"]["clusterIP"] == "None"
                name = f"{pod['spec']['hostname']}.{service['metadata']['name']}" if is_headless else service["metadata"]["name"]
                names += [name, f"{name}.{self.namespace}.svc"]
        return [f"--network-alias={name}" for name in names]

    def options(self, pod, spec, volumes):
        variables = {variable["name"]: self.value(pod, variable) for variable in spec.get("env", [])}
        memory = spec["resources"]["limits"]["memory"].removesuffix("i")
        options = [f"--network={self.network}", "--no-healthcheck", "--read-only", "--cap-drop=ALL", f"--memory={memory}"]
        options += [f"--env={name}={value}" for name, value in variables.items()]
        options += [f"--entrypoint={program}" for program in spec.get("command", [])]
        options.append(f"--volume={directory_for_pods(self.directory / 'shared')}:{SHARED}")
        for mount in spec["volumeMounts"]:
            mode = "ro" if mount.get("readOnly") else "rw"
            options.append(f"--volume={volumes[mount['name']] / mount.get('subPath', '')}:{mount['mountPath']}:{mode}")
        arguments = [re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], argument) for argument in spec["args"]]
        return [*options, spec["image"], *arguments]

    def value(self, pod, variable):
        if "value" in variable:
            return variable["value"]
        field = variable["valueFrom"]["fieldRef"]["fieldPath"].removeprefix("metadata.")
        label = re.fullmatch(r"labels\['(.*)'\]", field)
        return pod["metadata"]["labels"].get(label[1], "") if label else pod["metadata"][field]

    def volume(self, pod, volume):
        if "persistentVolumeClaim" in volume:
            claim = self.api.get(f"{self.base}/persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")
            return directory_for_pods(self.directory / "claims" / claim["metadata"]["uid"])

        directory = directory_for_pods(self.directory / "pods" / pod["metadata"]["uid"] / volume["name"])
        (kind,) = volume.keys() - {"name"}
        sources = {"emptyDir": [], "projected": volume[kind].get("sources")}.get(kind, [{kind: volume[kind]}])
        for ((source_kind, source),) in (source.items() for source in sources):
            stored = self.api.get(f"{self.base}/{source_kind.lower()}s/{source.get('secretName') or source['name']}")
            assert stored, f"{source} does not exist"
            data = stored["data" if source_kind == "secret" else "binaryData"]
            for item in source.get("items", [{"key": key, "path": key} for key in data]):
                file = directory_for_pods((directory / item["path"]).parent) / item["path"].rpartition("/")[2]
                file.write_bytes(base64.b64decode(data[item["key"]]))
                file.chmod(volume[kind]["defaultMode"])
        return directory
