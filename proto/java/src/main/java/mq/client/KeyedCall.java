package mq.client;

import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import mq.v1.ProduceOnceRequest;
import mq.v1.ProduceOnceResponse;

/**
 * One call of sendOnce, or an atomic call without offsets, which is repeated unchanged until the
 * client's timeout. The caller's thread watches that timeout, because a request also serves callers
 * that have more time.
 */
final class KeyedCall implements Sender.Item {
  /** A shorter deadline for a call's last attempt would make a healthy broker seem silent. */
  private static final long ATTEMPT_MIN_MS = 1_000;

  private final Producer producer;
  private final ProduceOnceRequest request;
  private final int sizeBytes;
  private final long deadline;
  private final Retry retry;
  private final CountDownLatch finished = new CountDownLatch(1);

  /** The sender at which the call waits or is in flight, or null during a pause. */
  private Sender sender;

  /** True once an attempt that has ended may have been carried out. */
  private boolean isInDoubt;

  /** At most one of the response and the failure is set, and neither changes afterwards. */
  private ProduceOnceResponse response;

  private MqException failure;

  KeyedCall(Producer producer, String idempotencyKey, String topic, Message message) {
    this(
        producer,
        ProduceOnceRequest.newBuilder()
            .setIdempotencyKey(idempotencyKey)
            .setTopic(topic)
            .addRecords(message.record)
            .addPartitions(message.chosenPartition)
            .build());
  }

  KeyedCall(Producer producer, ProduceOnceRequest request) {
    this.producer = producer;
    this.request = request;
    sizeBytes = request.getSerializedSize();
    deadline = Brokers.now() + producer.brokers.timeoutMs;
    retry = new Retry(producer.brokers, producer.brokers.timeoutMs);
  }

  /** Makes the call, whose request has these writes, and blocks until it has ended. */
  Stored run(List<Write> writes) {
    producer.takeRoom(sizeBytes, producer.brokers.timeoutMs);
    try {
      submit();
      if (!finished.await(deadline - Brokers.now(), TimeUnit.MILLISECONDS)) {
        abandon(MqException.timedOut("no broker has confirmed the message in time"));
      }
    } catch (InterruptedException error) {
      abandon(MqException.interrupted());
    } finally {
      producer.releaseRoom(sizeBytes);
    }

    if (failure != null) {
      throw failure.copy();
    }
    return Stored.of(
        writes, response.getPartitionsList(), response.getOffsetsList(), response.getIsRepeat());
  }

  @Override
  public boolean addTo(SharedRequest shared) {
    if (isSettled()) {
      return true;
    }
    if (!shared.reserve(SharedRequest.FRAMING_BYTES + sizeBytes)) {
      return false;
    }
    shared.add(this, request, retry.limitMs(Math.max(deadline - Brokers.now(), ATTEMPT_MIN_MS)));
    return true;
  }

  @Override
  public void putBack() {
    // A call is the same in every request.
  }

  @Override
  public void failed(MqException cause) {
    MqException error = retry.failed(cause);
    if (isSettled()) {
      return;
    }

    sender = null;
    isInDoubt |= error.isOutcomeUnknown();
    long pauseMs = retry.pauseMs();
    if (error.isTransient() && Brokers.now() + pauseMs < deadline) {
      producer.brokers.timer.schedule(this::submit, pauseMs, TimeUnit.MILLISECONDS);
    } else {
      failure = error.withOutcome(isInDoubt);
      wake();
    }
  }

  /** Notes the result. The caller is woken separately, so that it does not meet a held monitor. */
  void stored(ProduceOnceResponse result) {
    retry.succeeded();
    if (!isSettled()) {
      response = result;
    }
  }

  void wake() {
    finished.countDown();
  }

  private void submit() {
    synchronized (producer) {
      if (!isSettled()) {
        sender = producer.senderFor(retry);
        sender.add(this);
      }
    }
  }

  private void abandon(MqException error) {
    synchronized (producer) {
      if (!isSettled()) {
        boolean isInFlight = sender != null && !sender.remove(this);
        failure = error.withOutcome(isInDoubt || isInFlight);
      }
    }
  }

  private boolean isSettled() {
    return response != null || failure != null;
  }
}
