package mq.client;

import java.util.Arrays;
import java.util.List;

/**
 * Says where the records of a call are.
 *
 * @param positions has an element for each record, in the order of the call
 * @param isRepeat whether an earlier attempt with the same idempotency key had reached the cluster
 */
public record Stored(List<Position> positions, boolean isRepeat) {
  static Stored of(
      List<Write> writes, List<Integer> partitions, List<Long> offsets, boolean isRepeat) {
    var positions = new Position[writes.size()];
    Arrays.setAll(
        positions, at -> new Position(writes.get(at).topic(), partitions.get(at), offsets.get(at)));
    return new Stored(List.of(positions), isRepeat);
  }
}
