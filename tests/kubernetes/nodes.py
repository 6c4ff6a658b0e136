"""Real Kubernetes nodes on one machine: a kubelet and a containerd for each, with one kube-proxy and one CoreDNS.

The caller has its own namespaces for the network, mounts and processes. No network plugin enforces network policies, and
there are no load balancers.
"""

import json
import shutil
import subprocess

from control_plane import wait_for

#: The address of all nodes, at which pods also reach DNS and the object store.
ADDRESS = "10.88.0.1"
#: mq's image, and `catatonit -P`, which only waits. It serves as the sandbox of each pod, and as a client.
IDLE_IMAGE = "mq-chart-idle:1"
ZONES_COUNT = 3

# Each node has its own /var and /run, so the default paths of the programs do not collide. A kubelet wants parameters of the
# kernel that no namespace confines. It is shown plain files with those values, so the machine stays as it is.
START = """
mount --make-rshared /
mount --bind var /var && ln -s /run /var/run && mount -t tmpfs tmpfs /run
for parameter in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \\
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run) && echo "${parameter#*=}" >"$file" && mount --bind "$file" "/proc/sys/${parameter%=*}"
done
containerd --config=containerd.toml >containerd.log 2>&1 &
ctr --connect-timeout=60s --namespace=k8s.io images import ../images.tar
exec kubelet --config=kubelet.json --kubeconfig=../kubeconfig --hostname-override="$1" --node-ip="$2" --node-labels="$3"
"""
CONTAINERD = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{image}"
restrict_oom_score_adj = true
disable_hugetlb_controller = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "/var/network"}}
"""


def save_images(image, directory):
    context = directory / "idle"
    context.mkdir()
    shutil.copy(shutil.which("catatonit"), context)
    (context / "Dockerfile").write_text(f'FROM {image}\nCOPY catatonit /\nENTRYPOINT ["/catatonit", "-P"]\n')
    subprocess.run(["docker", "build", "--quiet", "--tag", IDLE_IMAGE, context], check=True, capture_output=True)
    subprocess.run(["docker", "save", "--output", directory / "images.tar", image, IDLE_IMAGE], check=True)


def prepare_network():
    for line in ["ip link set lo up", f"ip address add {ADDRESS}/32 dev lo", "sysctl -q net.ipv4.ip_forward=1"]:
        subprocess.run(line.split(), check=True)


def start(api, image, count):
    """Starts the nodes node-1, node-2 and so on, and returns when they are ready."""
    save_images(image, api.directory)
    for number in range(1, count + 1):
        start_node(api, number)

    def are_ready():
        conditions = [condition for node in api.get("/api/v1/nodes")["items"] for condition in node["status"]["conditions"]]
        return [condition["status"] for condition in conditions if condition["type"] == "Ready"] == ["True"] * count

    wait_for("the nodes", are_ready)
    api.spawn("kube-proxy --kubeconfig=kubeconfig --hostname-override=node-1 --conntrack-max-per-core=0")
    (api.directory / "Corefile").write_text(
        f".:53 {{\nbind {ADDRESS}\nkubernetes cluster.local {{\nkubeconfig kubeconfig\n}}\n}}\n"
    )
    api.spawn("coredns")


def start_node(api, number):
    name = f"node-{number}"
    directory = api.directory / name
    for path in ["var/network", "var/volume", "var/log"]:
        (directory / path).mkdir(parents=True)

    addresses = {"type": "host-local", "subnet": f"10.88.{number}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
    network = {"cniVersion": "1.0.0", "name": name, "plugins": [{"type": "ptp", "ipam": addresses}]}
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "port": 10300 + number,
        "healthzPort": 0,
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "protectKernelDefaults": True,
        # The nodes share the machine's cgroups and its disk, so none may manage them.
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "evictionHard": {"memory.available": "1Mi"},
        "imageGCHighThresholdPercent": 100,
        "failSwapOn": False,
        "failCgroupV1": False,
    }
    (directory / "var/network/pods.conflist").write_text(json.dumps(network))
    (directory / "kubelet.json").write_text(json.dumps(kubelet))
    (directory / "containerd.toml").write_text(CONTAINERD.format(image=IDLE_IMAGE))
    (directory / "start.sh").write_text(START)
    zone = f"topology.kubernetes.io/zone=zone-{number % ZONES_COUNT}"
    api.spawn(f"unshare --mount --wd={name} sh -eu start.sh {name} {ADDRESS} {zone}", name)


def add_volume(api, number, namespace, claim):
    """Reserves the disk of a node for a claim. As on a new file system, its directory belongs to root."""
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [f"node-{number}"]}]}
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "100Gi"},
        "claimRef": {"namespace": namespace, "name": claim},
        "local": {"path": "/var/volume"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
    }
    api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{number}"}, "spec": spec})
