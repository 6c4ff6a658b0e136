package mq.client;

import java.time.Duration;
import java.util.List;
import mq.v1.WorkStart;

/** Describes a worker on the queues of a group. */
public final class WorkerBuilder {
  private final MqClient client;
  private final WorkStart.Builder start;

  /** Runs one job. */
  @FunctionalInterface
  public interface Handler {
    /**
     * Returns to accept the job. After an exception, the job is retried as the queue is configured,
     * unless that is a {@link RetryAfterException} or a {@link RejectException}.
     */
    void handle(Job job) throws Exception;
  }

  WorkerBuilder(MqClient client, String group, List<String> topics) {
    this.client = client;
    start = WorkStart.newBuilder().setGroup(group).addAllTopics(topics).setConcurrency(1);
  }

  /** Sets the number of threads that run the handler. The default is 1. */
  public WorkerBuilder concurrency(int count) {
    start.setConcurrency((int) Arguments.atLeast("the concurrency", count, 1));
    return this;
  }

  /**
   * Limits the running and waiting jobs together. Below the limit, the broker sends about a second
   * of work in advance. The default is 100, or the concurrency if that is more.
   */
  public WorkerBuilder prefetch(int count) {
    start.setMaxOutstandingRecords((int) Arguments.atLeast("the prefetch", count, 1));
    return this;
  }

  /**
   * Sets how long a job may take before it is delivered again. The default is the queue's lock.ms
   * if set, or else 30 minutes.
   */
  public WorkerBuilder hold(Duration hold) {
    start.setHoldMs(Arguments.milliseconds("the hold time", hold));
    return this;
  }

  /**
   * Runs jobs, each at least once. This waits until a broker has accepted the worker, and creates
   * the queue if there is none.
   */
  public Subscription start(Handler handler) {
    if (start.getMaxOutstandingRecords() > 0) {
      Arguments.atLeast("the prefetch", start.getMaxOutstandingRecords(), start.getConcurrency());
    }
    var worker = new Worker(client.brokers, client.ledger, start.clone(), handler);
    return client.subscribe(worker, () -> Subscription.await(worker.opened));
  }
}
