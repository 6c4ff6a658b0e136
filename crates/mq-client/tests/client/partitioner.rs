//! The partitioner chooses the same partition for a key as Kafka's clients.

use mq_client::partitioner::Partitioner;

#[test]
fn a_key_always_has_the_same_partition_even_if_it_is_empty() {
    let mut partitioner = Partitioner::starting_at(7, 0);
    let of_key = partitioner.partition(Some(b""));
    assert_eq!(of_key, mq_types::partitioner::partition_for_key(b"", 7).0 as i32);
    partitioner.batch_closed(0);
    assert_eq!(partitioner.partition(Some(b"")), of_key);
}

#[test]
fn records_without_a_key_go_to_one_partition_until_its_batch_is_closed() {
    let mut partitioner = Partitioner::starting_at(3, 1);
    assert_eq!(partitioner.partition(None), 1);
    partitioner.batch_closed(0); // another partition's batch
    assert_eq!(partitioner.partition(None), 1);
    partitioner.batch_closed(1);
    assert_eq!(partitioner.partition(None), 2);
    partitioner.batch_closed(2);
    assert_eq!(partitioner.partition(None), 0);
}
