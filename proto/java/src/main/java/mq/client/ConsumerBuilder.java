package mq.client;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import mq.v1.FetchOffsetsRequest;
import mq.v1.GroupServiceGrpc;
import mq.v1.ReceiveStart;

/** Describes a member of a consumer group. */
public final class ConsumerBuilder {
  private final MqClient client;
  private final ReceiveStart.Builder start;
  private ErrorHandler errorHandler;

  /**
   * Processes one message. An exception ends the subscription, and the group gets the message
   * again, unless an error handler chooses otherwise.
   */
  @FunctionalInterface
  public interface Handler {
    /** The message is committed after this has returned. */
    void handle(Message message) throws Exception;
  }

  /** Processes some messages of one partition. An exception ends the subscription. */
  @FunctionalInterface
  public interface BatchHandler {
    /**
     * Returns the results. After a failure it gets the same messages again, so it should have no
     * other effect.
     */
    List<Write> handle(List<Message> messages) throws Exception;
  }

  /** Chooses what becomes of a message whose handler has thrown an exception. */
  @FunctionalInterface
  public interface ErrorHandler {
    /** The count includes this failure, and begins again when the partition is reassigned. */
    Recovery recover(Message message, Throwable error, int failuresCount) throws Exception;
  }

  /** The program's part of a consumer. */
  record Handlers(MqClient client, String group, Handler handler, ErrorHandler errorHandler) {}

  ConsumerBuilder(MqClient client, String group, List<String> topics) {
    this.client = client;
    start =
        ReceiveStart.newBuilder()
            .setGroup(group)
            .addAllTopics(topics)
            .setStart(Start.EARLIEST.spec);
  }

  /**
   * Sets where to begin in the partitions for which the group has no offset. The default is the
   * earliest record.
   */
  public ConsumerBuilder from(Start position) {
    start.setStart(position.spec);
    return this;
  }

  /**
   * Sets how long another member waits for the handler, before this member is removed. The default
   * is the broker's.
   */
  public ConsumerBuilder rebalanceTimeout(Duration timeout) {
    start.setRebalanceTimeoutMs(Arguments.milliseconds("the rebalance timeout", timeout));
    return this;
  }

  /** Limits the size of a batch. By default, the broker adapts it to the handler's speed. */
  public ConsumerBuilder maxRecords(int count) {
    start.setMaxRecords((int) Arguments.atLeast("maxRecords", count, 1));
    return this;
  }

  /**
   * Sets the error handler for {@link #start}. The default always chooses {@link Recovery#STOP}.
   */
  public ConsumerBuilder onError(ErrorHandler handler) {
    errorHandler = Objects.requireNonNull(handler);
    return this;
  }

  /**
   * Joins the group, and calls the handler on one thread for the messages of this member's
   * partitions: in order, and each at least once.
   *
   * <p>This waits for a broker. When it returns, the group's position is fixed, so {@link
   * Start#LATEST} misses no message that is sent afterwards.
   */
  public Subscription start(Handler handler) {
    ErrorHandler onError =
        errorHandler != null ? errorHandler : (message, error, count) -> Recovery.STOP;
    var member =
        new Member(start.clone(), new Handlers(client, start.getGroup(), handler, onError));
    return client.subscribe(
        member,
        () -> {
          Subscription.await(member.opened);
          awaitOffsets();
        });
  }

  /**
   * Joins the group, and stores the handler's results together with the commit of their input, so
   * each message has its effect exactly once. If the results are too large for one call, the
   * handler is called again with half of the messages.
   */
  public Subscription process(BatchHandler handler) {
    if (errorHandler != null) {
      throw new IllegalStateException(
          "process takes no error handler; catch the exception, and return a dead letter as a"
              + " result");
    }
    var processor = new Processor(client, start.clone().setAtomic(true).build(), handler);
    return client.subscribe(processor, this::awaitOffsets);
  }

  /**
   * Waits until the group has an offset for each partition. A broker commits one when it first
   * assigns the partition.
   */
  private void awaitOffsets() {
    if (start.getStart().equals(Start.EARLIEST.spec)) {
      return;
    }

    long deadline = Brokers.now() + client.brokers.timeoutMs;
    var pauses = new Retry(client.brokers, Long.MAX_VALUE);
    for (String topic : start.getTopicsList()) {
      int count = client.partitionCount(topic);
      var request = FetchOffsetsRequest.newBuilder().setGroup(start.getGroup());
      for (int partition = 0; partition < count; partition++) {
        request.addPartitionsBuilder().setTopic(topic).setPartition(partition);
      }

      while (client
              .brokers
              .call(GroupServiceGrpc.getFetchOffsetsMethod(), request.build())
              .getOffsetsCount()
          < count) {
        var error =
            MqException.timedOut(
                "the group has no position in some partitions of "
                    + topic
                    + "; check that they have leaders");
        if (Brokers.now() > deadline) {
          throw error;
        }
        pauses.failed(error);
        pauses.sleep();
      }
    }
  }
}
