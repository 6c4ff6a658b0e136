package mq.client;

/**
 * A pair of numbers that is greater in each later delivery of a job. A database that refuses
 * smaller tokens is safe from a worker that has lost the job and does not know.
 */
public record FencingToken(long epoch, long number) implements Comparable<FencingToken> {
  @Override
  public int compareTo(FencingToken other) {
    return epoch != other.epoch
        ? Long.compare(epoch, other.epoch)
        : Long.compare(number, other.number);
  }
}
