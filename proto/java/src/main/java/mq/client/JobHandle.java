package mq.client;

import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.TimeoutException;
import mq.v1.CancelJobRequest;
import mq.v1.GetJobRequest;
import mq.v1.JobRef;
import mq.v1.JobServiceGrpc;
import mq.v1.JobState;
import mq.v1.RescheduleJobRequest;

/** Refers to a job. It is immutable, and holds no resources. */
public final class JobHandle {
  private final Jobs jobs;
  private final JobRef job;
  private final boolean existed;

  JobHandle(Jobs jobs, JobRef job, boolean existed) {
    this.jobs = jobs;
    this.job = job;
    this.existed = existed;
  }

  /** Returns the job's topic. */
  public String topic() {
    return job.getTopic();
  }

  /** Returns the job's ID, or null if it has none. */
  public String id() {
    return job.getId().isEmpty() ? null : job.getId();
  }

  /** Returns where the job is stored, or null if the handle was made from an ID. */
  public Position position() {
    return job.hasOffset() ? new Position(topic(), job.getPartition(), job.getOffset()) : null;
  }

  /**
   * Returns whether enqueue has stored nothing, because an unfinished job had this ID. The handle
   * then refers to that job.
   */
  public boolean existed() {
    return existed;
  }

  /**
   * Returns a handle that reports on this group's queue, which is necessary only if the topic has
   * several.
   */
  public JobHandle inGroup(String group) {
    return new JobHandle(jobs, job.toBuilder().setGroup(group).build(), existed);
  }

  /** Returns the job's present status. */
  public JobStatus status() {
    var request = GetJobRequest.newBuilder().setJob(job).build();
    var response = jobs.brokers.call(JobServiceGrpc.getGetJobMethod(), request);
    return JobStatus.of(topic(), response.getStatus());
  }

  /**
   * Blocks until the job has ended in any way, and returns its status. This reconnects for as long
   * as errors are transient. All waits of a client share one stream.
   *
   * @throws TimeoutException if the timeout passes first, which does not cancel the job
   */
  public JobStatus await(Duration timeout) throws TimeoutException {
    long timeoutMs = Arguments.unlimitedMilliseconds("the timeout", timeout);
    if (timeoutMs > 0) {
      return JobStatus.of(topic(), jobs.await(job, timeoutMs));
    }

    JobStatus status = status();
    if (!status.state().hasEnded()) {
      throw new TimeoutException("the job in " + topic() + " has the state " + status.state());
    }
    return status;
  }

  /**
   * Waits like {@link #await}, and returns what the handler has passed to {@link
   * Job#setResult(byte[])}, or null.
   *
   * @throws JobFailedException unless the job has succeeded, and also if the result was too large
   */
  public byte[] result(Duration timeout) throws TimeoutException {
    JobStatus status = await(timeout);
    if (status.state() != JobStatus.State.SUCCEEDED || !status.error().isEmpty()) {
      throw new JobFailedException(status);
    }
    return status.result();
  }

  /**
   * Cancels the job in all queues of its topic, unless it has ended, and returns whether it is now
   * cancelled. A running handler gets the signal CANCELLED.
   */
  public boolean cancel() {
    var request = CancelJobRequest.newBuilder().setJob(job).build();
    var response = jobs.brokers.call(JobServiceGrpc.getCancelJobMethod(), request);
    return response.getStatus().getState() == JobState.JOB_STATE_CANCELLED;
  }

  /** Makes the job due after a delay from now. It fails like the form with a time. */
  public void reschedule(Duration delay) {
    reschedule(Instant.now().plusMillis(Arguments.unlimitedMilliseconds("the delay", delay)));
  }

  /**
   * Sets when the job is due, in all queues of its topic.
   *
   * @throws MqException with the reason JOB_NOT_PENDING if the job is running, has ended or is
   *     unknown
   */
  public void reschedule(Instant dueAt) {
    var request =
        RescheduleJobRequest.newBuilder().setJob(job).setDueAt(Message.timestampOf(dueAt));
    jobs.brokers.call(JobServiceGrpc.getRescheduleJobMethod(), request.build());
  }

  @Override
  public String toString() {
    return id() == null ? "the job at " + position() : "the job " + id() + " in " + topic();
  }
}
