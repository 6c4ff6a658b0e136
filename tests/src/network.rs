//! A network whose links can be cut: a network namespace for each host, and one for the router between them.
//!
//! That takes root, `ip` (iproute2), `unshare` and `nsenter`. The network of the machine is not touched, and a
//! namespace ends with the last process in it.

use crate::process::run;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};

/// Hosts, numbered from 0, and their router.
pub struct Network {
    router: Namespace,
    hosts: Vec<Namespace>,
    /// The namespace to which the thread returns.
    original: File,
}

/// A network namespace, held by a process that ends when its input is closed.
struct Namespace(Child);

impl Network {
    /// Creates the network, and moves this thread to the router until the network is dropped. So this thread, and those
    /// that it starts, always reach all hosts.
    ///
    /// # Errors
    /// This machine cannot make such a network; the text says why.
    pub fn enter(hosts_count: usize) -> Result<Network, String> {
        let router = Namespace::new()?;
        router.shell("echo 1 > /proc/sys/net/ipv4/ip_forward")?;
        // With the reverse path filter, a cut would drop the packets of both directions.
        router
            .shell("for links in all default; do echo 0 > /proc/sys/net/ipv4/conf/$links/rp_filter; done")?;
        let mut hosts = Vec::new();
        for number in 0..hosts_count {
            let host = Namespace::new()?;
            let (pid, ip) = (host.0.id(), Network::ip(number));
            router.shell(&format!(
                "ip link add host{number} up type veth peer name eth0 netns {pid}
                 ip address add 10.0.{number}.1/24 dev host{number}"
            ))?;
            host.shell(&format!(
                "ip link set lo up
                 ip link set eth0 up
                 ip address add {ip}/24 dev eth0
                 ip route add default via 10.0.{number}.1"
            ))?;
            hosts.push(host);
        }
        let open = |path: &str| File::open(path).map_err(|error| format!("{path}: {error}"));
        let original = open("/proc/thread-self/ns/net")?;
        move_thread_to(&open(&router.path())?);
        Ok(Network { router, hosts, original })
    }

    /// The address of a host.
    pub fn ip(host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, host as u8, 2)
    }

    /// The words to put before a command, so that it runs on this host.
    pub fn launcher(&self, host: usize) -> Vec<String> {
        self.hosts[host].launcher().into()
    }

    /// Drops all packets from one host to another, and tells neither of them. The other direction still works.
    pub fn cut(&self, from: usize, to: usize) {
        self.change_rule("add", from, to);
    }

    /// Ends a [`Network::cut`].
    pub fn heal(&self, from: usize, to: usize) {
        self.change_rule("delete", from, to);
    }

    /// Drops the large packets that a host sends, and does not tell it: its MTU is larger than the router's.
    pub fn drop_large_packets(&self, host: usize) {
        self.drop_packets_above(host, 1_300);
    }

    /// [`Network::drop_large_packets`] with this MTU of the router.
    pub fn drop_packets_above(&self, host: usize, mtu_bytes: u32) {
        // The others would learn the MTU from the router's errors, and tell it in their next handshake.
        for other in &self.hosts {
            other
                .shell("echo 2 > /proc/sys/net/ipv4/ip_no_pmtu_disc")
                .expect("each namespace has this setting");
        }
        // A virtual link reports each drop to the sender, which then uses up its retries within seconds.
        self.hosts[host]
            .shell("for limit in retries2 orphan_retries; do echo 120 > /proc/sys/net/ipv4/tcp_$limit; done")
            .expect("each namespace has these settings");
        // Segments that are handed over together would pass a virtual link of any MTU.
        self.hosts[host].shell("ip link set eth0 gso_max_segs 1").expect("the link exists");
        self.router.shell(&format!("ip link set host{host} mtu {mtu_bytes}")).expect("the link exists");
    }

    fn change_rule(&self, action: &str, from: usize, to: usize) {
        let command = format!("ip rule {action} from {} to {} blackhole", Network::ip(from), Network::ip(to));
        self.router.shell(&command).expect("the router takes rules");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        move_thread_to(&self.original);
    }
}

fn move_thread_to(namespace: &File) {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .expect("whoever may create namespaces may enter them");
}

impl Namespace {
    fn new() -> Result<Namespace, String> {
        // Tried first for the message, which says why it does not work.
        run(Command::new("unshare").args(["--net", "true"]))?;
        let mut holder = Command::new("unshare");
        holder.args(["--net", "sh", "-c", "echo; exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut namespace = Namespace(holder.spawn().map_err(|error| format!("unshare: {error}"))?);
        // Until the holder has printed its line, it may still be in the namespace of the machine.
        let output = namespace.0.stdout.as_mut().expect("the output is a pipe");
        output.read_exact(&mut [0]).map_err(|error| format!("unshare: {error}"))?;
        Ok(namespace)
    }

    fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.0.id())
    }

    fn launcher(&self) -> [String; 2] {
        ["nsenter".to_owned(), format!("--net={}", self.path())]
    }

    fn shell(&self, script: &str) -> Result<(), String> {
        let [program, namespace] = self.launcher();
        run(Command::new(program).args([&namespace, "sh", "-ec", script]))
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = self.0.wait(); // closes the input first
    }
}
