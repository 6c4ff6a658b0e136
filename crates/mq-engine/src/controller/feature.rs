//! Features that wait for a level, and the one error that says so.
//!
//! A version that adds a command, a message or a format declares a [`Feature`] with its new level. Requests for it go
//! through [`Image::require`]; what a broker does by itself asks [`Image::has`].

use super::Image;
use crate::api::{Error, invalid};
use mq_types::Level;

/// Something that brokers of older versions could not read, and that is therefore not used below its level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// What users call it, as the subject of a sentence: "the config retention.remote.ms".
    pub name: &'static str,
    /// The first level that has it.
    pub level: Level,
}

impl Image {
    /// Whether the cluster's level allows this feature.
    pub fn has(&self, feature: Feature) -> bool {
        self.level >= feature.level
    }

    /// Checks that the cluster's level allows this feature.
    ///
    /// # Errors
    /// An invalid request with the field `level`, which names the brokers to upgrade and the command to run. A new
    /// reason would not do: the request may have been forwarded by an older broker, which cannot pass that on.
    pub fn require(&self, feature: Feature) -> Result<(), Error> {
        if self.has(feature) {
            return Ok(());
        }
        let older = self.brokers.iter().filter(|(_, info)| info.levels.newest < feature.level);
        let older = Vec::from_iter(older.map(|(broker, _)| broker.to_string()));
        let first_step = match older.as_slice() {
            [] => "once you will not go back to the older version,".to_owned(),
            [broker] => format!("upgrade broker {broker}, then"),
            brokers => format!("upgrade brokers {}, then", brokers.join(", ")),
        };
        let problem = format!(
            "{} needs level {}, and the cluster has level {}; {first_step} run `mqctl cluster raise-level`",
            feature.name, feature.level, self.level
        );
        Err(invalid("level", problem))
    }
}
