//! `broker.drop_in`: opens the usual ports of Kafka and RabbitMQ, and translates the variables of their images.
//!
//! Both count as defaults of the image, so the file, mq's own variables and the flags override them.

mod listeners;
mod variables;

use super::key::RawValue;
use super::markers::Marker;
use super::{LoadedConfig, Setting, Source};
use listeners::KafkaListener;
use std::ffi::OsString;
use std::path::Path;
use variables::{Protection, Variable, Variables};

/// The name and the password that RabbitMQ uses if only the other is given.
const GUEST: &str = "guest";
const USUAL_PORTS: [(&str, u16); 3] = [("kafka.listen", 9092), ("amqp.listen", 5672), ("http.listen", 15672)];

impl LoadedConfig {
    pub(super) fn drop_in(&mut self, environment: &[(OsString, OsString)], problems: &mut Vec<String>) {
        let mut variables = Variables::new(environment);
        if Marker::DropIn.holds(&self.config.broker.data_dir) {
            self.translate_rabbitmq(&mut variables, problems);
            self.translate_kafka(&mut variables, problems);
            for (name, protection) in variables.wanted_protections() {
                self.provides(&name, protection, problems);
            }
        }
        if let Some(names) = variables.ignored() {
            self.warnings.push(format!("these environment variables are ignored: {names}"));
        }
    }

    /// Whether the operator has set a key in one of mq's own ways.
    fn is_chosen(&self, key: &str) -> bool {
        !matches!(self.source(key), Source::Default | Source::ImageDefault(_))
    }

    fn set_default(&mut self, key: &str, raw: RawValue, source: &str, problems: &mut Vec<String>) {
        if !self.is_chosen(key) {
            let source = Source::ImageDefault(source.to_owned());
            problems.extend(self.set(Setting { key: key.to_owned(), raw, source }).err());
        }
    }

    /// Whether the configuration has a protection that a variable asks for. If not, a first start fails. A later start only
    /// warns, since that cluster has had its chance to be set up by hand, and holds data.
    fn provides(&mut self, name: &str, protection: Protection, problems: &mut Vec<String>) -> bool {
        let config = &self.config;
        let lacking = match protection {
            Protection::Tls if config.tls.dir.is_empty() => {
                "TLS, which mq does not take from it; set MQ__TLS__DIR"
            }
            Protection::Login if !config.has_initial_password() && !config.always_enforces() => {
                "authentication, which mq does not take from it; set MQ__SECURITY__INITIAL_USER and \
                 MQ__SECURITY__INITIAL_PASSWORD"
            }
            _ => return true,
        };
        let is_first = Marker::FirstStart.holds(&config.broker.data_dir);
        let list = if is_first { problems } else { &mut self.warnings };
        list.push(format!("{name} asks for {lacking}, or remove the variable"));
        false
    }

    fn translate_rabbitmq(&mut self, variables: &mut Variables, problems: &mut Vec<String>) {
        if let Some(Variable { name, value }) = variables.take(&["RABBITMQ_DEFAULT_VHOST", "RABBITMQ_VHOST"])
        {
            let mut hosts = self.config.amqp.vhosts.clone();
            hosts.retain(|host| *host != value);
            let hosts = hosts.into_iter().chain([value]).map(RawValue::Text);
            self.set_default("amqp.vhosts", RawValue::List(hosts.collect()), &name, problems);
        }
        if self.config.has_initial_password() {
            return;
        }

        let user = variables.take(&["RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME"]).or_else(|| {
            let Variable { name, value } = variables.take(&["RABBITMQ_DEFAULT_USER_FILE"])?;
            let read = mq_broker::auth::Password::read_text(Path::new(&value));
            let value = read
                .map_err(|error| problems.push(format!("{name}: could not read the file: {error}")))
                .ok()?;
            Some(Variable { name, value })
        });
        let password = match variables.take(&["RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD"]) {
            Some(password) => Some(("security.initial_password", password)),
            None => variables
                .take(&["RABBITMQ_DEFAULT_PASS_FILE", "RABBITMQ_PASSWORD_FILE"])
                .map(|file| ("security.initial_password_file", file)),
        };
        let Some(given) = user.as_ref().or(password.as_ref().map(|(_, it)| it)) else { return };
        let guest = Variable { name: given.name.clone(), value: GUEST.to_owned() };
        let password = password.unwrap_or(("security.initial_password", guest.clone()));
        for (key, Variable { name, value }) in [("security.initial_user", user.unwrap_or(guest)), password] {
            self.set_default(key, RawValue::Text(value), &name, problems);
        }
    }

    fn translate_kafka(&mut self, variables: &mut Variables, problems: &mut Vec<String>) {
        for (key, suffix) in [
            ("topic_defaults.partitions", "NUM_PARTITIONS"),
            ("kafka.auto_create_topics", "AUTO_CREATE_TOPICS_ENABLE"),
        ] {
            if let Some(Variable { name, value }) = variables.take_kafka(suffix) {
                self.set_default(key, RawValue::Untyped(value.trim().to_lowercase()), &name, problems);
            }
        }

        // Bitnami's image lists its users with commas. Only a single one can become the first administrator.
        if !self.config.has_initial_password()
            && let Some((user, password)) = variables.take_single_kafka_user()
        {
            self.set_default("security.initial_user", RawValue::Text(user.value), &user.name, problems);
            self.set_default(
                "security.initial_password",
                RawValue::Text(password.value),
                &password.name,
                problems,
            );
        }

        let translated =
            if self.is_chosen("kafka.listen") { Ok(None) } else { listeners::translate(variables) };
        let has_listeners = !matches!(translated, Ok(None));
        match translated {
            Ok(Some((name, listeners))) => self.listen_as_kafka(&name, listeners, problems),
            Ok(None) => {}
            Err(problem) => problems.push(problem),
        }
        self.open_usual_ports(has_listeners, problems);
    }

    /// A listener is not opened without the protection that it asks for.
    fn listen_as_kafka(&mut self, name: &str, mut listeners: Vec<KafkaListener>, problems: &mut Vec<String>) {
        listeners.retain(|listener| {
            let asker = format!("the listener {} in {name}", listener.name);
            listener.protections.iter().all(|protection| self.provides(&asker, *protection, problems))
        });
        let list = |text: fn(&KafkaListener) -> String| {
            RawValue::List(listeners.iter().map(text).map(RawValue::Text).collect())
        };
        self.set_default("kafka.listen", list(|it| it.address.to_string()), name, problems);
        self.set_default("kafka.advertise", list(|it| it.advertised.clone()), name, problems);
    }

    /// A broker that has TLS, restricted listeners or peers was configured deliberately, and gets no further ports. That also
    /// holds for a new or replaced broker of an older deployment.
    fn open_usual_ports(&mut self, has_kafka_listeners: bool, problems: &mut Vec<String>) {
        let config = &self.config;
        let is_plain_single_broker = config.security.allow_insecure_listeners
            && config.tls.dir.is_empty()
            && config.peer.seeds.is_empty()
            && config.grpc.listen.ip().is_unspecified();
        if !is_plain_single_broker {
            return;
        }
        for (key, port) in USUAL_PORTS {
            let is_taken = self.config.listeners().iter().any(|(_, address)| address.port() == port);
            if is_taken || self.is_set(key) || (key == "kafka.listen" && has_kafka_listeners) {
                continue;
            }
            self.set_default(key, RawValue::Untyped(format!("0.0.0.0:{port}")), "broker.drop_in", problems);
            if key == "kafka.listen" {
                self.set_default(
                    "kafka.advertise",
                    RawValue::Untyped(format!("localhost:{port}")),
                    "broker.drop_in",
                    problems,
                );
            }
        }
    }
}
