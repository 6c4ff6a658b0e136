//! Each client, in its newest version and in one that is about three years old, sends a burst to 100 partitions and reads it
//! all back: directly, and through a proxy. `MQ_CLIENTS` can name some of the clients, separated by commas.

use super::proxies::Proxies;
use super::{Workshop, mqctl, source, start_cluster};
use mq_tests::cluster::{self, Host};
use mq_tests::process::scratch;
use std::net::SocketAddr;
use std::process::Command;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Language {
    Python,
    Go,
    Java,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Grpc,
    Http,
    Kafka,
    Amqp,
    RocketMq,
    ZeroMq,
}

/// The clients by the names of their packages. docs/use/clients.md has the same versions.
const CLIENTS: [(&str, Language, Port, &[&str]); 12] = [
    ("grpcio", Language::Python, Port::Grpc, &["1.60.0", "1.86.1"]),
    ("requests", Language::Python, Port::Http, &["2.31.0", "2.34.2"]),
    ("kafka-clients", Language::Java, Port::Kafka, &["3.6.1", "4.3.0"]),
    ("franz-go", Language::Go, Port::Kafka, &["1.15.4", "1.22.4"]),
    ("confluent-kafka", Language::Python, Port::Kafka, &["2.3.0", "2.16.2"]),
    ("kafka-python", Language::Python, Port::Kafka, &["2.0.2", "3.0.13"]),
    ("aiokafka", Language::Python, Port::Kafka, &["0.10.0", "0.12.0", "0.15.0"]),
    ("amqp-client", Language::Java, Port::Amqp, &["5.20.0", "5.39.0"]),
    ("pika", Language::Python, Port::Amqp, &["1.3.2", "1.5.2"]),
    ("rocketmq-client-java", Language::Java, Port::RocketMq, &["5.0.5", "5.2.2"]),
    ("rocketmq-python-client", Language::Python, Port::RocketMq, &["5.1.2"]),
    ("pyzmq", Language::Python, Port::ZeroMq, &["25.1.2", "27.3.0"]),
];

/// Installs a client. Its program takes an address and a topic.
fn install(client: &str, language: Language, version: &str) -> impl Fn() -> Command {
    let workshop = Workshop::new(&format!("{client}-{version}"));
    let own = |name: &str| source(&format!("cluster/everyday/{name}"));
    let class =
        String::from_iter(client.split('-').flat_map(|word| [word[..1].to_uppercase(), word[1..].into()]));
    // The old versions of the clients have no wheels for newer Pythons.
    std::fs::write(workshop.0.join(".python-version"), "3.11\n").expect("it is writable");
    match language {
        Language::Python if client == "grpcio" => {
            workshop.install_python(&[&format!("grpcio=={version} grpcio-tools=={version} 'setuptools<80'")]);
            let proto = source("../proto");
            let outputs = "--python_out=. --grpc_python_out=.";
            workshop.run(&format!(
                ".venv/bin/python -m grpc_tools.protoc -I '{proto}' {outputs} '{proto}'/mq/v1/*.proto"
            ));
        }
        Language::Python => workshop.install_python(&[&format!("{client}=={version}")]),
        Language::Go => {
            workshop.run(&format!("cp '{}' .", own("go/burst.go")));
            std::fs::write(workshop.0.join("go.mod"), "module burst\ngo 1.27\n").expect("it is writable");
            workshop.run(&format!("go get github.com/twmb/franz-go/pkg/kgo@v{version}"));
            workshop.run("go build");
        }
        Language::Java => {
            let (pom, jars) = (own("java/pom.xml"), workshop.0.join("jars").display().to_string());
            let options = format!("-P{client} -Dclient={version} '-DoutputDirectory={jars}' '-Dwork={jars}'");
            workshop.run(&format!("mvn --quiet --file '{pom}' dependency:copy-dependencies {options}"));
            workshop.run(&format!("javac -proc:none -cp 'jars/*' -d . '{}/{class}.java'", own("java")));
        }
    }
    let client = client.to_owned();
    move || match language {
        Language::Python => {
            let mut python = workshop.python("bursts.py");
            python.arg(&client);
            python
        }
        Language::Go => workshop.command("./burst"),
        Language::Java => workshop.command(&format!("java -Duser.home=. -cp '.:jars/*' {class}")),
    }
}

/// The address of a broker, and that of the proxy.
fn addresses(
    port: Port,
    language: Language,
    host: &Host,
    kafka_proxy: SocketAddr,
    proxies: &Proxies,
) -> [SocketAddr; 2] {
    match port {
        Port::Grpc => [host.grpc, proxies.grpc],
        Port::Http => [host.grpc, proxies.http],
        Port::Kafka => [host.address(cluster::Port::Kafka), kafka_proxy],
        Port::Amqp => [host.address(cluster::Port::Amqp), proxies.amqp],
        Port::RocketMq if language == Language::Java => {
            [host.address(cluster::Port::RocketMq), proxies.rocketmq_with_tls]
        }
        Port::RocketMq => [host.address(cluster::Port::RocketMq), proxies.rocketmq],
        Port::ZeroMq => [host.address(cluster::Port::ZeroMq), proxies.zeromq],
    }
}

#[test]
fn the_manual_has_each_version() {
    let manual = include_str!("../../../docs/use/clients.md");
    for (client, _, _, versions) in CLIENTS {
        let row = format!("| {client} | {} |", versions.join(", "));
        assert!(manual.contains(&row), "docs/use/clients.md lacks {row}");
    }
}

#[test]
#[ignore = "needs nginx, HAProxy, Python, Go and Java, and takes a quarter of an hour: cargo xtask long"]
fn old_and_new_clients_send_a_burst_and_read_it_back() {
    let dir = scratch();
    let (brokers, kafka) = start_cluster(dir.path(), &[]);
    let proxies = Proxies::start(&brokers, &kafka, dir.path());
    let wanted = std::env::var("MQ_CLIENTS").ok();
    let is_wanted =
        |client: &str| wanted.as_ref().is_none_or(|names| names.split(',').any(|it| it == client));

    let mut failed = Vec::new();
    for (client, language, port, versions) in CLIENTS.into_iter().filter(|(client, ..)| is_wanted(client)) {
        for version in versions {
            let program = install(client, language, version);
            for (way, address) in ["direct", "proxied"].iter().zip(addresses(
                port,
                language,
                &brokers.hosts[0],
                kafka[0].proxy,
                &proxies,
            )) {
                let name = format!("{client}-{}-{way}", version.replace('.', "-"));
                let topic = if port == Port::ZeroMq { "zeromq" } else { &name };
                // Kafka's clients create their topics themselves.
                if port != Port::Kafka {
                    mqctl(&brokers, &format!("topic create {topic} --partitions 100"));
                }

                let output =
                    program().arg(address.to_string()).arg(topic).output().expect("there is a shell");
                let (said, complained) =
                    (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
                if output.status.success() {
                    eprintln!("survived {name}: {}", said.trim());
                    mqctl(&brokers, &format!("topic delete {topic} --purge --yes"));
                } else {
                    eprintln!("{name} has failed: {said}{complained}");
                    failed.push(name);
                }
            }
        }
    }
    assert_eq!(failed, [""; 0]);
}
