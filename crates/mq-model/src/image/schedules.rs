//! The recurring schedules of an image. Copies share all that has not changed.

use crate::store::controller::StoredSchedule;
use imbl::OrdMap;
use std::ops::Deref;
use std::sync::Arc;

/// The schedules by name. Each names its topic, which may have been deleted since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedules {
    by_name: OrdMap<String, Arc<StoredSchedule>>,
    counted_bytes: usize,
}

impl Deref for Schedules {
    type Target = OrdMap<String, Arc<StoredSchedule>>;

    fn deref(&self) -> &Self::Target {
        &self.by_name
    }
}

impl FromIterator<StoredSchedule> for Schedules {
    fn from_iter<I: IntoIterator<Item = StoredSchedule>>(all: I) -> Schedules {
        let mut schedules = Schedules::default();
        all.into_iter().for_each(|schedule| schedules.insert(schedule));
        schedules
    }
}

impl Schedules {
    /// How much all schedules take of the cluster's limit.
    pub fn counted_bytes(&self) -> usize {
        self.counted_bytes
    }

    /// Adds a schedule, or replaces the one with its name.
    pub fn insert(&mut self, schedule: StoredSchedule) {
        self.remove(&schedule.definition.name);
        self.counted_bytes += schedule.definition.counted_bytes();
        self.by_name.insert(schedule.definition.name.clone(), Arc::new(schedule));
    }

    /// Removes the schedule with this name, if there is one.
    pub fn remove(&mut self, name: &str) {
        if let Some(removed) = self.by_name.remove(name) {
            self.counted_bytes -= removed.definition.counted_bytes();
        }
    }
}
