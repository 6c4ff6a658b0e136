package mq.client;

/** Runs around the handler of each job, and of each message of a consumer. */
@FunctionalInterface
public interface HandlerHook {
  /**
   * Runs on the handler's thread, and should call the handler once. Whether this method returns or
   * throws is the handler's outcome.
   */
  void around(Incoming incoming, Next handler) throws Exception;

  /** The handler, bound to its job or message. */
  @FunctionalInterface
  interface Next {
    /** Calls the handler. */
    void run() throws Exception;
  }
}
