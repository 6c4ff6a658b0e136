//! Stores each *shape* once: the user, the partition and the number of records, which many calls have in common.

use mq_model::groups::TopicPartition;
use mq_model::groups::keys::{KeyedCall, Plan, PlannedBatch, Route};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many bits the number of a shape has.
pub(super) const SHAPE_BITS: u32 = 20;
/// The memory that a shape is charged with, besides its user.
const SHAPE_BYTES: usize = 160;

/// A call with one batch, without its key, digest and offset.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    keyless: TopicPartition,
    partition_count: u32,
    partition: u32,
    record_count: u32,
    user: String,
}

impl Shape {
    fn of(call: &KeyedCall) -> Option<Shape> {
        let ([route], [batch @ PlannedBatch { route: 0, .. }]) =
            (&call.plan.routes[..], &call.plan.batches[..])
        else {
            return None;
        };
        Some(Shape {
            keyless: route.keyless,
            partition_count: route.partition_count,
            partition: batch.partition,
            record_count: batch.record_count,
            user: call.user.clone(),
        })
    }

    /// A complete call of this shape.
    pub(super) fn call(&self) -> KeyedCall {
        let Shape { keyless, partition_count, partition, record_count, .. } = *self;
        let plan = Plan {
            routes: vec![Route { keyless, partition_count }],
            batches: vec![PlannedBatch { route: 0, partition, record_count, base_offset: None }],
        };
        KeyedCall { user: self.user.clone(), plan, is_complete: true, ..KeyedCall::default() }
    }

    fn size_bytes(&self) -> usize {
        SHAPE_BYTES + self.user.len()
    }
}

#[derive(Clone)]
struct Used {
    shape: Arc<Shape>,
    keys_count: usize,
}

#[derive(Clone, Default)]
pub(super) struct Shapes {
    by_number: Vec<Option<Used>>,
    numbers: BTreeMap<Arc<Shape>, u32>,
    free_numbers: Vec<u32>,
}

impl Shapes {
    pub(super) fn get(&self, number: u32) -> &Shape {
        &self.by_number[number as usize].as_ref().expect("a shape lasts as long as its keys").shape
    }

    /// All numbers are below this.
    pub(super) fn numbers_end(&self) -> usize {
        self.by_number.len()
    }

    fn is_full(&self) -> bool {
        self.numbers.len() == 1 << SHAPE_BITS
    }

    /// The memory that [`Shapes::acquire`] would report.
    pub(super) fn growth_bytes(&self, call: &KeyedCall) -> Option<usize> {
        let shape = Shape::of(call)?;
        if self.numbers.contains_key(&shape) {
            Some(0)
        } else {
            (!self.is_full()).then(|| shape.size_bytes())
        }
    }

    /// Counts one more key of a call's shape. Returns the shape's number, and its memory if it is new. `None`: the call has
    /// no shape, or there are too many.
    pub(super) fn acquire(&mut self, call: &KeyedCall) -> Option<(u32, usize)> {
        let shape = Shape::of(call)?;
        if let Some(&number) = self.numbers.get(&shape) {
            return Some((self.acquire_again(number), 0));
        }
        if self.is_full() {
            return None;
        }

        let number = self.free_numbers.pop().unwrap_or_else(|| {
            self.by_number.push(None);
            self.by_number.len() as u32 - 1
        });
        let (size_bytes, shape) = (shape.size_bytes(), Arc::new(shape));
        self.numbers.insert(Arc::clone(&shape), number);
        self.by_number[number as usize] = Some(Used { shape, keys_count: 1 });
        Some((number, size_bytes))
    }

    /// Counts one more key of a shape that is in use.
    pub(super) fn acquire_again(&mut self, number: u32) -> u32 {
        self.used(number).keys_count += 1;
        number
    }

    /// Counts one key less. Reports the shape's user, and its memory if that was the last key.
    pub(super) fn release(&mut self, number: u32, report: impl FnOnce(&str, usize)) {
        let used = self.used(number);
        used.keys_count -= 1;
        if used.keys_count > 0 {
            return report(&used.shape.user, 0);
        }

        let shape = Arc::clone(&used.shape);
        report(&shape.user, shape.size_bytes());
        self.numbers.remove(&shape);
        self.by_number[number as usize] = None;
        self.free_numbers.push(number);
    }

    fn used(&mut self, number: u32) -> &mut Used {
        self.by_number[number as usize].as_mut().expect("a shape lasts as long as its keys")
    }
}
