package mq.client;

import java.time.Duration;
import java.util.List;
import mq.v1.WorkStart;

/** Describes a worker on the queues of a group. */
public final class WorkerBuilder {
  private final MqClient client;
  private final WorkStart.Builder start;
  private Integer stopTimeoutMs;

  /** Runs one job. */
  @FunctionalInterface
  public interface Handler {
    /**
     * Returns to accept the job. After an exception, the job is retried as the queue is configured,
     * unless that is a {@link RetryAfterException}, {@link PostponeException} or {@link
     * RejectException}. The thread is interrupted when the job gets a {@link Job#signal}.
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
   * Limits how long closing the subscription or the client waits for running handlers. These are
   * then interrupted and left behind, and their jobs are returned without using an attempt. By
   * default, there is no limit.
   */
  public WorkerBuilder stopTimeout(Duration timeout) {
    stopTimeoutMs = Arguments.milliseconds("the stop timeout", timeout);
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
    var worker = new Worker(client.brokers, start.clone(), stopTimeoutMs, withHook(handler));
    return client.subscribe(worker, () -> Subscription.await(worker.opened));
  }

  private Handler withHook(Handler handler) {
    HandlerHook hook = client.handlerHook;
    if (hook == null) {
      return handler;
    }
    String group = start.getGroup();
    return job -> hook.around(new Incoming(group, job.message(), job), () -> handler.handle(job));
  }
}
