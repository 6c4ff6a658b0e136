//! The configs that Kafka's tools have set on a broker, or as the default of all brokers. The Kafka port decides which
//! there may be, and shows them. Only `topic_defaults` have an effect: a broker takes its own settings from its file.

use super::{Feature, Image, Options, Rejection, Reply, topic_defaults};
use crate::api::{Error, invalid};
pub use crate::store::controller::BrokerConfigs;
use mq_types::{BrokerId, Level};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The size of all names and values that are set on one broker.
const CONFIGS_BYTES_MAX: usize = 8 << 10;

impl BrokerConfigs {
    /// Below this level, the image has no configs of brokers.
    pub const FEATURE: Feature = Feature { name: "a config of a broker", level: Level::SECOND };

    pub(super) fn check(&self, image: &Image, options: &Options) -> Result<(), Error> {
        image.require(BrokerConfigs::FEATURE)?;
        topic_defaults::check(self, image, options)?;
        let mut after = image.broker_configs.get(&self.broker.map(BrokerId)).cloned().unwrap_or_default();
        self.apply_to(&mut after);
        let texts = after.keys().chain(after.values()).chain(&self.unset);
        if texts.map(|text| text.len() + 1).sum::<usize>() > CONFIGS_BYTES_MAX {
            return Err(invalid(
                "set",
                format_args!("a broker's configs may have {CONFIGS_BYTES_MAX} bytes"),
            ));
        }
        Ok(())
    }

    fn apply_to(&self, configs: &mut BTreeMap<String, String>) {
        for key in &self.unset {
            configs.remove(key);
        }
        configs.extend(self.set.clone());
    }
}

impl Image {
    /// The value that is set on this broker or, with `None`, as the default of all brokers.
    pub fn broker_config(&self, broker: Option<BrokerId>, name: &str) -> Option<&String> {
        self.broker_configs.get(&broker)?.get(name)
    }

    pub(super) fn configure_broker(&mut self, change: &BrokerConfigs) -> Result<Reply, Rejection> {
        let broker = change.broker.map(BrokerId);
        broker.map(|broker| self.check_registered(broker)).transpose()?;
        let all = Arc::make_mut(&mut self.broker_configs);
        change.apply_to(all.entry(broker).or_default());
        all.retain(|_, configs| !configs.is_empty());
        self.spread_topic_defaults();
        Ok(Reply::Done)
    }
}
