package mq.client;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/**
 * Counts the failed sends that their sender has not been told about.
 *
 * <p>A sender may ask for a result after the failure, which must then not be reported again. The
 * counts are therefore exact, while the number of errors that are kept is limited.
 */
final class Failures {
  private static final int TALLIES_MAX = 100;

  /** Also counts the failures of this object until either has reported them, or is null. */
  private final Failures total;

  private final Object lock;
  private final Deque<Tally> tallies = new ArrayDeque<>(0);

  /** The sends that one error stands for. A tally that has reached zero is never raised again. */
  final class Tally {
    private final MqException error;
    private final Tally inTotal;
    private long count;

    private Tally(MqException error) {
      this.error = error;
      inTotal = total == null ? null : total.tallyFor(error);
    }

    /** Withdraws one failure, unless that has already been reported. */
    void withdraw() {
      synchronized (lock) {
        change(-1);
      }
    }

    private boolean isReportedByTotal() {
      return inTotal != null && inTotal.count == 0;
    }

    private void change(long difference) {
      long before = count;
      count = Math.max(count + difference, 0);
      if (inTotal != null) {
        inTotal.change(count - before);
      }
    }
  }

  Failures(Failures total) {
    this.total = total;
    lock = total == null ? this : total;
  }

  Tally add(MqException error) {
    synchronized (lock) {
      Tally tally = tallyFor(error);
      tally.change(1);
      return tally;
    }
  }

  /** Returns the first failure, or null, and counts all as reported. */
  MqException take() {
    synchronized (lock) {
      tallies.removeIf(it -> it.count == 0);
      MqException first = tallies.isEmpty() ? null : tallies.getFirst().error;
      tallies.forEach(it -> it.change(-it.count));
      return first;
    }
  }

  /** Throws the first failure, if there is one, and counts all as reported. */
  static void report(Failures... sources) {
    List<MqException> errors =
        Stream.of(sources).map(Failures::take).filter(Objects::nonNull).toList();
    if (!errors.isEmpty()) {
      throw errors.get(0).copy();
    }
  }

  private Tally tallyFor(MqException error) {
    tallies.removeIf(it -> it.count == 0);
    // The total must learn of a new failure, so a tally that it has reported takes no more.
    if (tallies.isEmpty()
        || tallies.getLast().isReportedByTotal()
        || (tallies.getLast().error != error && tallies.size() < TALLIES_MAX)) {
      makeRoom();
      tallies.add(new Tally(error));
    }
    return tallies.getLast();
  }

  /** Merges two tallies that the total has reported. The newer one can no longer be withdrawn. */
  private void makeRoom() {
    if (tallies.size() == TALLIES_MAX) {
      Tally newest = tallies.removeLast();
      tallies.getLast().count += newest.count;
    }
  }
}
