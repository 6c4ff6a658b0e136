package mq.client;

/** A thread that runs handlers, and knows which sends belong to the present one. */
final class HandlerThread extends Thread {
  private boolean isHandling;

  /** Null until the handler sends, because most handlers never do. */
  private HandlerSends sends;

  HandlerThread(Runnable loop, String name) {
    super(loop, name);
  }

  static HandlerThread current() {
    return (HandlerThread) Thread.currentThread();
  }

  /** Returns the sends of the calling handler, or null if the caller is no handler. */
  static HandlerSends sendsOfCaller() {
    if (!(Thread.currentThread() instanceof HandlerThread thread) || !thread.isHandling) {
      return null;
    }
    if (thread.sends == null) {
      thread.sends = new HandlerSends();
    }
    return thread.sends;
  }

  void beginHandler() {
    assert !isHandling;
    isHandling = true;
  }

  /** Returns the handler's sends, or null. Also drops an interrupt that the handler has left. */
  HandlerSends endHandler() {
    final HandlerSends ended = sends;
    sends = null;
    isHandling = false;
    Thread.interrupted();

    if (ended != null) {
      ended.hasHandlerEnded = true;
    }
    return ended;
  }
}
