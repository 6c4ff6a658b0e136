//! nginx and HAProxy in front of the brokers, with as little configuration as they start with.

use super::ProxiedListener;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::nginx;
use mq_tests::process::{free_address, run};
use mq_wait::{require, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use std::fmt::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command};

/// The running proxies. nginx sends each call to the next broker, on a connection of its own.
pub(super) struct Proxies {
    pub(super) http: SocketAddr,
    pub(super) grpc: SocketAddr,
    pub(super) rocketmq: SocketAddr,
    pub(super) rocketmq_with_tls: SocketAddr,
    pub(super) amqp: SocketAddr,
    pub(super) zeromq: SocketAddr,
    programs: Vec<Child>,
}

impl Proxies {
    pub(super) fn start(brokers: &Cluster, kafka: &[ProxiedListener], dir: &Path) -> Proxies {
        let [http, grpc, rocketmq, rocketmq_with_tls, amqp, zeromq] = std::array::from_fn(|_| free_address());
        let mut proxies =
            Proxies { http, grpc, rocketmq, rocketmq_with_tls, amqp, zeromq, programs: Vec::new() };
        let certificate = "req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -keyout tls.key -out tls.crt";
        run(Command::new("openssl").args(certificate.split(' ')).current_dir(dir))
            .expect("openssl is installed");

        std::fs::write(dir.join("haproxy.cfg"), proxies.haproxy_config(brokers, kafka))
            .expect("it is writable");
        let nginx = nginx::command(dir, &proxies.nginx_directives(brokers)).spawn();
        proxies.programs.push(nginx.expect("nginx is installed"));
        let haproxy = Command::new("haproxy").arg("-f").arg(dir.join("haproxy.cfg")).spawn();
        proxies.programs.push(haproxy.expect("haproxy is installed"));

        for address in [http, amqp] {
            wait_for(|| {
                require(TcpStream::connect(address).is_ok(), format!("no proxy listens on {address}"))
            });
        }
        proxies
    }

    fn nginx_directives(&self, brokers: &Cluster) -> String {
        let Proxies { http, grpc, rocketmq, rocketmq_with_tls, .. } = self;
        let grpc_upstream = nginx::upstream("localhost", &brokers.addresses(Port::Grpc));
        let rocketmq_upstream = nginx::upstream("rocketmq", &brokers.addresses(Port::RocketMq));
        format!(
            "{grpc_upstream}
            {rocketmq_upstream}
            server {{ listen {http}; location / {{ proxy_pass http://localhost; }} }}
            server {{ listen {grpc} http2; location / {{ grpc_pass localhost; }} }}
            server {{
                listen {rocketmq} http2; listen {rocketmq_with_tls} http2 ssl;
                ssl_certificate tls.crt; ssl_certificate_key tls.key;
                keepalive_requests 1000000000; # calls fail and are repeated when nginx ends their connection
                location / {{ grpc_pass rocketmq; }}
            }}"
        )
    }

    /// Kafka's clients choose their broker, so each has a proxy of its own.
    fn haproxy_config(&self, brokers: &Cluster, kafka: &[ProxiedListener]) -> String {
        let kafka = kafka.iter().map(|it| (&it.proxy, std::slice::from_ref(&it.listen)));
        let others = [
            (&self.amqp, &brokers.addresses(Port::Amqp)[..]),
            (&self.zeromq, &brokers.addresses(Port::ZeroMq)[..]),
        ];
        let mut config =
            "defaults\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n".to_owned();
        for (address, servers) in kafka.chain(others) {
            writeln!(config, "listen port-{}\n bind {address}", address.port()).expect("it is a string");
            for server in servers {
                writeln!(config, " server port-{} {server}", server.port()).expect("it is a string");
            }
        }
        config
    }
}

impl Drop for Proxies {
    fn drop(&mut self) {
        for program in &mut self.programs {
            let _ = kill_process(Pid::from_child(program), Signal::KILL);
            let _ = program.wait();
        }
    }
}
