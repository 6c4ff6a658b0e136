import java.util.TreeMap;

/** Delay levels and timers. Timers are set as properties, since 4.x has no methods for them. */
final class Delays {
  /** The delay of level 2. */
  private static final int DELAY_MS = 5000;

  static String notEarly(Clients clients, String name) throws Exception {
    clients.create(name);
    var inbox = clients.consume(name);

    // A consumer that is still joining would hide an early delivery.
    send(clients, name, "past", "TIMER_DELIVER_MS", System.currentTimeMillis() - DELAY_MS);
    final var first = inbox.await(1).get(0);

    final long dueMs = System.currentTimeMillis() + DELAY_MS;
    send(clients, name, "level", "DELAY", 2);
    send(clients, name, "milliseconds", "TIMER_DELAY_MS", DELAY_MS);
    send(clients, name, "seconds", "TIMER_DELAY_SEC", DELAY_MS / 1000);
    send(clients, name, "time", "TIMER_DELIVER_MS", dueMs);

    var got = new TreeMap<String, String>();
    for (var delivery : inbox.await(5).subList(1, 5)) {
      long earlyMs = dueMs - delivery.arrivalMs;
      got.put(delivery.body, earlyMs > 0 ? earlyMs + " ms early" : "not early");
    }
    return "first=" + first.body + " then=" + got;
  }

  private static void send(Clients clients, String topic, String body, String property, long value)
      throws Exception {
    var message = Clients.message(topic, body);
    message.getProperties().put(property, Long.toString(value));
    clients.producer.send(message);
  }
}
