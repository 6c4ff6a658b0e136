package mq.client;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** Refuses a wrong argument where it is passed, instead of taking it for something else. */
final class Arguments {
  static final Duration SHORTEST = Duration.ofMillis(1);
  static final Duration LONGEST = Duration.ofMillis(Integer.MAX_VALUE);

  /** The broker's limit for a job's ID and for its idempotency key. */
  private static final int NAME_BYTES_MAX = 255;

  private Arguments() {}

  static String name(String what, String name) {
    int sizeBytes = name.getBytes(StandardCharsets.UTF_8).length;
    if (sizeBytes == 0 || sizeBytes > NAME_BYTES_MAX) {
      throw new IllegalArgumentException(
          what + " has " + sizeBytes + " bytes; expected 1 to " + NAME_BYTES_MAX);
    }
    return name;
  }

  static long atLeast(String name, long value, long least) {
    if (value < least) {
      throw new IllegalArgumentException(
          name + " is " + value + "; expected " + least + " or more");
    }
    return value;
  }

  static long unlimitedMilliseconds(String name, Duration duration) {
    return atLeast(name + " in ms", TimeUnit.MILLISECONDS.convert(duration), 0);
  }

  /** For an interval, which would drift if it were rounded. */
  static long exactMilliseconds(String name, Duration duration) {
    long count = TimeUnit.MILLISECONDS.convert(duration);
    if (count < 1 || !Duration.ofMillis(count).equals(duration)) {
      throw new IllegalArgumentException(
          name + " is " + duration + "; expected a positive whole number of milliseconds");
    }
    return count;
  }

  /** Rounds up, because a broker takes 0 for its default. */
  static int milliseconds(String name, Duration duration) {
    return milliseconds(name, duration, Duration.ZERO, LONGEST);
  }

  static int milliseconds(String name, Duration duration, Duration least, Duration most) {
    if (duration.compareTo(least) < 0 || duration.compareTo(most) > 0) {
      throw new IllegalArgumentException(
          name + " is " + duration + "; expected " + least + " to " + most);
    }
    return (int) duration.plusMillis(1).minusNanos(1).toMillis();
  }
}
