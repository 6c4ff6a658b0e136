//! The rules that involve several keys. They are checked once every single value is valid.

use super::{Config, LoadedConfig, MEMORY_BYTES_MIN, Source};
use mq_broker::auth::sasl::MECHANISMS;

/// The smallest size that can be set for a memory budget.
const BUDGET_BYTES_MIN: u64 = 1 << 20;

impl LoadedConfig {
    /// ZeroMQ's sockets have no TLS, so certificates do not protect their ports.
    fn check_plain_ports(&self, problems: &mut Vec<String>) {
        let exposed = self.config.zeromq.listen.iter().find(|port| !port.address.ip().is_loopback());
        if let Some(port) = exposed.filter(|_| !self.config.security.allow_insecure_listeners) {
            problems.push(format!(
                "{}: zeromq.listen has {}, which other machines may reach, and ZeroMQ has no TLS. Listen on 127.0.0.1; or, \
                 where the network itself keeps strangers out, set security.allow_insecure_listeners = true",
                self.source("zeromq.listen"), port.address
            ));
        }
    }

    fn check_plaintext_listeners(&self, problems: &mut Vec<String>) {
        let (listeners, at) = (self.config.listeners(), self.source("tls.plaintext_listeners"));
        for address in &self.config.tls.plaintext_listeners {
            if !listeners.iter().any(|(key, its)| its == address && *key != "peer.listen") {
                problems.push(format!(
                    "{at}: tls.plaintext_listeners has {address}, which is no address on which clients are served; \
                     write it as in its key \"listen\""
                ));
            } else if !address.ip().is_loopback() && !self.config.security.allow_insecure_listeners {
                problems.push(format!(
                    "{at}: tls.plaintext_listeners has {address}, which other machines may reach. Where the network \
                     itself keeps strangers out, set security.allow_insecure_listeners = true"
                ));
            }
        }
    }

    fn check_mechanisms(&self, problems: &mut Vec<String>) {
        let (kafka, at) = (&self.config.kafka, self.source("kafka.mechanisms"));
        let mut names = kafka.mechanisms.iter().flat_map(|joined| joined.split('+'));
        if let Some(unknown) = names.find(|name| !MECHANISMS.contains(name)) {
            let known = MECHANISMS.join(", ");
            problems.push(format!("{at}: kafka.mechanisms has {unknown:?}; there are {known}"));
        }
        if ![1, kafka.listen.len()].contains(&kafka.mechanisms.len()) {
            problems.push(format!(
                "{at}: kafka.mechanisms has {} entries, and kafka.listen has {}; give one for all, or one for each",
                kafka.mechanisms.len(),
                kafka.listen.len()
            ));
        }
    }

    fn check_initial_user(&self, problems: &mut Vec<String>) {
        let security = &self.config.security;
        let at = self.source("security.initial_user");
        if !security.initial_password.is_empty() && !security.initial_password_file.is_empty() {
            let at = self.source("security.initial_password");
            problems.push(format!("{at}: security.initial_password_file is set too; set one of the two"));
        } else if security.initial_password.is_empty()
            && security.initial_password_file.is_empty()
            && security.initial_user != Config::default().security.initial_user
        {
            problems.push(format!(
                "{at}: security.initial_user needs security.initial_password or security.initial_password_file"
            ));
        } else if let Err(error) = mq_broker::access::check_user_name(&security.initial_user) {
            problems.push(format!("{at}: security.initial_user: {error}"));
        }
    }

    fn check_peer_secret(&self, problems: &mut Vec<String>) {
        if !self.config.peer.secret.is_empty() && !self.config.peer.secret_file.is_empty() {
            let at = self.source("peer.secret");
            problems.push(format!("{at}: peer.secret_file is set too; set one of the two"));
        }
    }

    fn check_memory(&self, problems: &mut Vec<String>) {
        let limit_bytes = self.config.limits.memory_bytes_max;
        if (1..MEMORY_BYTES_MIN).contains(&limit_bytes) {
            problems.push(format!(
                "{}: limits.memory_bytes_max is {limit_bytes} bytes; set it to at least {}MiB, or to 0 to detect the limit",
                self.source("limits.memory_bytes_max"),
                MEMORY_BYTES_MIN >> 20
            ));
        }

        let limits = &self.config.limits;
        for (key, size_bytes) in [
            ("limits.produce_inflight_bytes_max", limits.produce_inflight_bytes_max),
            ("limits.responses_bytes_max", limits.responses_bytes_max),
            ("limits.windows_bytes_max", limits.windows_bytes_max),
        ] {
            if (1..BUDGET_BYTES_MIN).contains(&size_bytes) {
                problems.push(format!(
                    "{}: {key} is {size_bytes} bytes; set it to at least {}MiB, or to 0 to derive it from the memory",
                    self.source(key),
                    BUDGET_BYTES_MIN >> 20
                ));
            }
        }
    }

    /// Checks rules that involve several keys.
    pub(super) fn check(&self, problems: &mut Vec<String>) {
        let config = &self.config;
        let requires_tls = !config.tls.dir.is_empty() && !config.tls.allow_plaintext;
        let may_be_exposed = requires_tls || config.security.allow_insecure_listeners;
        self.check_plain_ports(problems);
        self.check_plaintext_listeners(problems);
        self.check_mechanisms(problems);
        self.check_peer_secret(problems);
        self.check_memory(problems);
        self.check_initial_user(problems);
        let listeners = config.listeners();
        for (number, &(key, address)) in listeners.iter().enumerate() {
            if !address.ip().is_loopback() && !may_be_exposed && key != "zeromq.listen" {
                let at = self.source(key);
                problems.push(format!(
                    "{at}: {key} is {address}, which other machines may reach, and TLS is not required. Listen on \
                     127.0.0.1; or set tls.dir (mqctl generate certs makes one), and clients must log in; or, where the \
                     network itself keeps strangers out, set security.allow_insecure_listeners = true in the file or \
                     MQ__SECURITY__ALLOW_INSECURE_LISTENERS=true in the environment"
                ));
            }
            for &(other, its) in &listeners[..number] {
                if address == its && address.port() != 0 {
                    let [key, other] = self.configured_first([key, other]);
                    let at = self.source(key);
                    problems.push(format!(
                        "{at}: {key} is {address}, and so is {other}; give them different ports"
                    ));
                }
            }
        }
        self.check_advertised(may_be_exposed, problems);
        if config.log.preallocate_bytes > config.log.segment_bytes {
            let [configured, _] = self.configured_first(["log.preallocate_bytes", "log.segment_bytes"]);
            let at = self.source(configured);
            problems.push(format!(
                "{at}: log.preallocate_bytes is {} bytes, more than log.segment_bytes with {}; set \
                 log.preallocate_bytes to at most as much",
                config.log.preallocate_bytes, config.log.segment_bytes
            ));
        }
    }

    /// Finds listeners for which the broker would have no address to give out.
    fn check_advertised(&self, may_be_exposed: bool, problems: &mut Vec<String>) {
        let config = &self.config;
        let unadvertised = [
            ("grpc", "clients", config.grpc.listen, config.grpc.advertise.is_empty()),
            (
                "peer",
                "other brokers",
                config.peer.listen,
                config.peer.advertise.is_empty() && !config.peer.seeds.is_empty(),
            ),
        ];
        let lists = [
            ("kafka", &config.kafka.listen, &config.kafka.advertise),
            ("rocketmq_remoting", &config.rocketmq_remoting.listen, &config.rocketmq_remoting.advertise),
        ];
        let listed = lists.iter().flat_map(|(section, listen, advertise)| {
            listen.iter().map(|address| (*section, "clients", *address, advertise.is_empty()))
        });
        for (section, callers, address, is_missing) in unadvertised.into_iter().chain(listed) {
            if is_missing && address.ip().is_unspecified() && may_be_exposed {
                let at = self.source(&format!("{section}.listen"));
                problems.push(format!(
                    "{at}: {section}.listen is {address}, which is no address that {callers} could connect to; set \
                     {section}.advertise to the host and port under which they reach this broker"
                ));
            }
        }
        for (section, listen, advertise) in lists {
            if !advertise.is_empty() && advertise.len() != listen.len() {
                let at = self.source(&format!("{section}.advertise"));
                problems.push(format!(
                    "{at}: {section}.advertise has {} addresses, and {section}.listen has {}; give one for each listener, \
                     in the same order",
                    advertise.len(),
                    listen.len()
                ));
            }
        }
    }

    /// Finds keys that need another one. An operator who has set such a key believes in a protection that is not there.
    pub(super) fn check_needs(&self, problems: &mut Vec<String>) {
        let config = &self.config;
        let (tls_dir, issuer) = (("tls.dir", &config.tls.dir), ("oidc.issuer", &config.oidc.issuer));
        let audience = ("oidc.audience", &config.oidc.audience);
        let needs = [
            (("tls.peer_dir", &config.tls.peer_dir), tls_dir),
            (("tls.user_rules", &config.tls.user_rules), tls_dir),
            (("oidc.keys", &config.oidc.keys), issuer),
            (("oidc.console_client_id", &config.oidc.console_client_id), issuer),
            (audience, issuer),
            (issuer, audience),
        ];
        for (key, url) in [("store.url", &config.store.url), ("store.restore_url", &config.store.restore_url)]
        {
            if let (Err(why), false) = (url.parse::<mq_broker::StoreLocation>(), url.is_empty()) {
                problems.push(format!("{}: {key}: {why}", self.source(key)));
            }
        }
        for ((key, value), (needed, its_value)) in needs {
            if !value.is_empty() && its_value.is_empty() {
                problems.push(format!("{}: {key} needs {needed}, which is not set", self.source(key)));
            }
        }
    }

    /// Orders two keys so that the first one is set explicitly, if either is. Messages about a conflict name that one
    /// first.
    fn configured_first<'a>(&self, keys: [&'a str; 2]) -> [&'a str; 2] {
        let [one, other] = keys;
        if self.source(one) == Source::Default { [other, one] } else { keys }
    }
}
