//! `broker.drop_in`: opens the usual ports of Kafka and RabbitMQ, and translates the variables and files of their images.
//!
//! A service whose image was replaced must mean what it said. Each of its properties is therefore translated, known to be
//! harmless, or a problem that stops the start. Translations count as defaults of the image, so the configuration file,
//! mq's own variables and the flags override them.

mod kafka;
mod properties;
mod rabbitmq;
mod rules;
mod translation;
mod volumes;

use super::key::RawValue;
use super::{LoadedConfig, PROBLEMS_MAX_COUNT, Setting, Source};
use properties::Environment;
use std::ffi::OsString;
use translation::Translation;
pub(crate) use translation::{Declared, DeclaredTopic, DeclaredUser};

const USUAL_PORTS: [(&str, u16); 3] = [("kafka.listen", 9092), ("amqp.listen", 5672), ("http.listen", 15672)];

impl LoadedConfig {
    pub(super) fn drop_in(&mut self, environment: &[(OsString, OsString)], problems: &mut Vec<String>) {
        let environment = Environment::new(environment);
        let mut translation = Translation::new(&self.config, self.is_chosen("kafka.listen"));
        rabbitmq::translate(&mut translation, &environment);
        kafka::translate(&mut translation, &environment);

        let Translation { defaults, declared, problems: found, .. } = translation;
        if !found.is_empty() {
            return problems.extend(found.into_iter().take(PROBLEMS_MAX_COUNT));
        }
        self.declared = declared;
        for (key, (raw, origin)) in defaults {
            self.set_default(key, raw, &origin, problems);
        }
        self.open_usual_ports(problems);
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

    /// A broker that has TLS, restricted listeners or peers was configured deliberately, and gets no further ports.
    fn open_usual_ports(&mut self, problems: &mut Vec<String>) {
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
            if is_taken || self.is_set(key) {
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
