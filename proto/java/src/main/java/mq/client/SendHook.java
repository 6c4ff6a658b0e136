package mq.client;

/** Sees each message of send, sendOnce, enqueue, call, atomic calls and the results of process. */
@FunctionalInterface
public interface SendHook {
  /** Runs on the sender's thread. An exception is thrown to the sender, and nothing is sent. */
  void beforeSend(Outgoing outgoing);
}
