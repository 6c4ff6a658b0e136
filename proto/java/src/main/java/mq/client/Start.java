package mq.client;

import java.time.Instant;
import mq.v1.Anchor;
import mq.v1.OffsetSpec;

/** Says where reading begins. */
public final class Start {
  /** Begins at the oldest record. */
  public static final Start EARLIEST =
      new Start(OffsetSpec.newBuilder().setAnchor(Anchor.ANCHOR_EARLIEST));

  /** Begins with the records that are stored after the consumer or reader was opened. */
  public static final Start LATEST =
      new Start(OffsetSpec.newBuilder().setAnchor(Anchor.ANCHOR_LATEST));

  final OffsetSpec spec;

  private Start(OffsetSpec.Builder spec) {
    this.spec = spec.build();
  }

  /** Begins at an offset. */
  public static Start atOffset(long offset) {
    return new Start(OffsetSpec.newBuilder().setOffset(offset));
  }

  /** Begins at the first record that was appended at or after a time. */
  public static Start atTime(Instant time) {
    return new Start(OffsetSpec.newBuilder().setTime(Message.timestampOf(time)));
  }
}
