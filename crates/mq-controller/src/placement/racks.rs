//! Finds quorums that would not survive the loss of one rack, although the cluster has the racks for it.

use mq_model::image::Image;
use mq_types::BrokerId;
use std::collections::BTreeMap;

/// The racks of a cluster.
pub struct Racks<'a> {
    image: &'a Image,
    /// How many brokers of each rack may hold replicas.
    sizes: BTreeMap<&'a str, usize>,
}

impl<'a> Racks<'a> {
    /// While any broker has no rack, nothing is known to be crowded: an operator may be naming them one by one.
    pub fn of(image: &'a Image) -> Racks<'a> {
        let mut sizes = BTreeMap::new();
        for (_, info) in image.brokers.iter().filter(|(broker, _)| !image.is_being_emptied(**broker)) {
            *sizes.entry(info.rack.as_str()).or_default() += 1;
        }
        if sizes.contains_key("") {
            sizes.clear();
        }
        Racks { image, sizes }
    }

    /// The rack without which these voters have no majority, if other brokers would avoid that.
    pub fn crowded(&self, voters: &[BrokerId]) -> Option<&'a str> {
        let dispensable_count = voters.len().saturating_sub(1) / 2;
        let places_count: usize = self.sizes.values().map(|size| dispensable_count.min(*size)).sum();
        if places_count < voters.len() {
            return None;
        }
        let voter = voters.iter().find(|voter| self.count_beside(**voter, voters) > dispensable_count)?;
        Some(self.rack_of(*voter))
    }

    /// How many of `voters` stand in the rack of `broker`.
    pub(crate) fn count_beside(&self, broker: BrokerId, voters: &[BrokerId]) -> usize {
        voters.iter().filter(|voter| self.rack_of(**voter) == self.rack_of(broker)).count()
    }

    pub(crate) fn rack_of(&self, broker: BrokerId) -> &'a str {
        self.image.brokers.get(&broker).map_or("", |info| &info.rack)
    }
}
