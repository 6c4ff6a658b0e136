package mq.client;

/**
 * Limits the size of a request to what the link to a broker carries in about a second.
 *
 * <p>Without a limit, a backlog on a slow link would miss every deadline and be sent again and
 * again. With a fixed small one, a fast link with a long round trip would be mostly idle.
 */
final class Window {
  private static final long FIRST_BYTES = 256 << 10;
  private static final long MIN_BYTES = 16 << 10;
  private static final long MAX_BYTES = 4 << 20;
  private static final long GROW_WITHIN_MS = 500;
  private static final long SHRINK_AFTER_MS = 2_000;

  private long sizeBytes = FIRST_BYTES;

  /** Keeps the window from growing back to a size that the broker has refused. */
  private long ceilingBytes = MAX_BYTES;

  long sizeBytes() {
    return sizeBytes;
  }

  /** Adapts to the time until a request's first response. Only a full one shows spare capacity. */
  void received(long elapsedMs, boolean wasFull) {
    if (elapsedMs > SHRINK_AFTER_MS) {
      shrink();
    } else if (wasFull && elapsedMs <= GROW_WITHIN_MS) {
      resize(2 * sizeBytes);
    }
  }

  void shrink() {
    resize(sizeBytes / 2);
  }

  void refused(long requestBytes) {
    ceilingBytes = Math.min(ceilingBytes, requestBytes / 2);
    resize(sizeBytes);
  }

  private void resize(long wantedBytes) {
    sizeBytes = Math.min(Math.max(wantedBytes, MIN_BYTES), ceilingBytes);
  }
}
