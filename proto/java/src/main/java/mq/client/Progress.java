package mq.client;

import com.google.protobuf.ByteString;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CodingErrorAction;
import java.nio.charset.StandardCharsets;
import mq.v1.JobServiceGrpc;
import mq.v1.ReportProgressRequest;

/** Reports the progress of one delivery in the background, with at most one call in flight. */
final class Progress {
  /** The broker's limit. */
  private static final int TEXT_BYTES_MAX = 1_024;

  private final Brokers brokers;
  private final ReportProgressRequest delivery;

  /** The latest text if that has not been reported, or else null. */
  private String unreported;

  private boolean isReporting;
  private boolean hasEnded;

  Progress(Brokers brokers, String group, ByteString token) {
    this.brokers = brokers;
    delivery = ReportProgressRequest.newBuilder().setGroup(group).setLockToken(token).build();
  }

  synchronized void set(String text) {
    unreported = text;
    if (!isReporting) {
      isReporting = true;
      brokers.threads.execute(this::report);
    }
  }

  /** Stops the reporting, because the delivery has ended. */
  synchronized void end() {
    hasEnded = true;
  }

  private void report() {
    var retry = new Retry(brokers, Long.MAX_VALUE);
    for (String text = take(); text != null; text = take()) {
      try {
        var request = delivery.toBuilder().setProgress(shorten(text)).build();
        retry.attempt(JobServiceGrpc.getReportProgressMethod(), request);
      } catch (MqException error) {
        if (error.isTransient()) {
          putBack(text);
          retry.sleep();
        }
      }
    }
  }

  /** Returns null when the reporting thread should end. */
  private synchronized String take() {
    String text = hasEnded ? null : unreported;
    unreported = null;
    isReporting = text != null;
    return text;
  }

  private synchronized void putBack(String text) {
    if (unreported == null) {
      unreported = text;
    }
  }

  /** The encoder stops before the first character that does not fit. */
  private static String shorten(String text) {
    var characters = CharBuffer.wrap(text);
    StandardCharsets.UTF_8
        .newEncoder()
        .onMalformedInput(CodingErrorAction.REPLACE)
        .encode(characters, ByteBuffer.allocate(TEXT_BYTES_MAX), true);
    return text.substring(0, characters.position());
  }
}
