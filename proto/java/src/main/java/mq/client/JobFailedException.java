package mq.client;

/**
 * A job has ended without success, is unknown, or has lost its result. The reason is JOB_FAILED.
 */
public final class JobFailedException extends MqException {
  private static final long serialVersionUID = 1;

  private final transient JobStatus status;

  JobFailedException(JobStatus status) {
    super("JOB_FAILED", describe(status), Kind.PERMANENT);
    this.status = status;
  }

  /** Returns how the job has ended. */
  public JobStatus status() {
    return status;
  }

  private static String describe(JobStatus status) {
    String problem = "the job in " + status.position().topic() + " has the state " + status.state();
    return status.error().isEmpty() ? problem : problem + ": " + status.error();
  }
}
