import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiConsumer;
import java.util.function.LongConsumer;
import mq.client.Job;
import mq.client.Message;
import mq.client.MqClient;
import mq.client.RetryAfterException;
import mq.client.Subscription;
import mq.client.Write;

/** The loads of main.go, with the Java library: Features -for 2s FEATURE. */
class Features {
  static final int WORKERS_COUNT = 8;
  static final int WORKER_CONCURRENCY = 64;
  static final int MANY_KEYS_COUNT = 100_000;

  /** The load first runs this many times its length, so that the compiler has optimised it. */
  static final int WARM_UP_FACTOR = 5;

  static final Duration WARM_UP_DRAIN_TIMEOUT = Duration.ofSeconds(60);

  final MqClient client = connect();
  final String topic = "t" + System.currentTimeMillis();
  final ExecutorService callers = Executors.newCachedThreadPool();
  final AtomicLong sentCount = new AtomicLong();
  final AtomicLong receivedCount = new AtomicLong();
  final int callersCount;
  final byte[] value;

  /** Sends the record with this number, and waits. */
  LongConsumer send = number -> sendAndWait(message());

  /** How often each record is received. */
  int copiesCount = 1;

  /** The longest that a record is held back on purpose. The rate does not count that time. */
  Duration maxDelay = Duration.ZERO;

  Features(String feature) {
    callersCount = callersCountOf(feature);
    value = new byte[feature.equals("64-kib") ? 64 << 10 : 200];
    ThreadLocalRandom.current().nextBytes(value);
    client.createTopic(topic, feature.equals("partitions-48") ? 48 : 1);
  }

  public static void main(String[] args) throws Exception {
    Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> fail(error));
    if (args.length != 3 || !args[0].equals("-for")) {
      throw new IllegalArgumentException("expected the arguments -for SECONDSs FEATURE");
    }

    var length = Duration.parse("PT" + args[1]);
    var load = new Features(args[2]);
    load.start(args[2]);
    load.measure(length);
    System.exit(0);
  }

  /** The workers' threads would keep the JVM alive. */
  static void fail(Throwable error) {
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
  }

  static MqClient connect() {
    return MqClient.builder().build();
  }

  static int callersCountOf(String feature) {
    return switch (feature) {
      case "one-caller", "one-caller-once", "round-trip" -> 1;
      case "64-kib" -> 64;
      default -> 256;
    };
  }

  /** Starts the receivers, and replaces the field send unless the feature sends plain records. */
  void start(String feature) {
    switch (feature) {
      case "plain", "64-kib", "one-caller" -> countJobs(Map.of());
      case "partitions-48" -> useKeys(MANY_KEYS_COUNT, Map.of());
      case "key-order" -> useKeys(MANY_KEYS_COUNT, Map.of("key.order", "true"));
      case "key-order-64-keys" -> useKeys(64, Map.of("key.order", "true"));
      case "priority" -> priority();
      case "delay" -> delay();
      case "retry" -> work(topic, "w", WORKERS_COUNT, Map.of(), this::retryEveryTenth);
      case "fan-out-20" -> fanOut();
      case "idempotency-key", "one-caller-once" -> idempotencyKey();
      case "atomic-2-topics" -> atomicCall();
      case "pipeline" -> work(forward(), "w", WORKERS_COUNT / 2, Map.of(), this::count);
      case "round-trip" -> roundTrip();
      case "group" -> group();
      case "exactly-once" -> exactlyOnce();
      default -> throw new IllegalArgumentException("there is no feature " + feature);
    }
  }

  void measure(Duration length) throws Exception {
    runCallers(length.multipliedBy(WARM_UP_FACTOR));
    drain(WARM_UP_DRAIN_TIMEOUT);
    System.out.println("started");

    final long began = System.nanoTime();
    final long receivedBefore = receivedCount.get();
    runCallers(length);
    drain(length.plus(maxDelay));

    long jobsCount = receivedCount.get() - receivedBefore;
    double rate = jobsCount * 1e9 / (System.nanoTime() - began - maxDelay.toNanos());
    String format = "{\"jobs\": %d, \"rate\": %.0f, \"left\": %d}%n";
    System.out.printf(Locale.ROOT, format, jobsCount, rate, leftCount());
  }

  void runCallers(Duration length) throws Exception {
    long end = System.nanoTime() + length.toNanos();
    Callable<Void> caller =
        () -> {
          while (System.nanoTime() - end < 0) {
            send.accept(sentCount.incrementAndGet());
          }
          return null;
        };
    for (var result : callers.invokeAll(Collections.nCopies(callersCount, caller))) {
      result.get();
    }
  }

  long leftCount() {
    return copiesCount * sentCount.get() - receivedCount.get();
  }

  void drain(Duration timeout) throws InterruptedException {
    long end = System.nanoTime() + timeout.toNanos();
    while (leftCount() > 0 && System.nanoTime() - end < 0) {
      Thread.sleep(1);
    }
  }

  Message.Builder message() {
    return Message.builder().value(value);
  }

  void sendAndWait(Message.Builder message) {
    client.send(topic, message.build()).join();
  }

  String createSecondTopic() {
    client.createTopic(topic + "b", 1);
    return topic + "b";
  }

  static void failWith(Subscription subscription) {
    subscription
        .ended()
        .whenComplete(
            (result, error) -> {
              if (error != null) {
                fail(error);
              }
            });
  }

  /** Creates a queue and starts its workers. Each has its own client, which the handler gets. */
  void work(
      String from,
      String group,
      int count,
      Map<String, String> configs,
      BiConsumer<MqClient, Job> handler) {
    client.createQueue(group, from, configs);
    for (int number = 0; number < count; number++) {
      var own = connect();
      var worker = own.worker(group, from).concurrency(WORKER_CONCURRENCY);
      failWith(worker.start(job -> handler.accept(own, job)));
    }
  }

  void count(MqClient own, Job job) {
    receivedCount.incrementAndGet();
  }

  void countJobs(Map<String, String> configs) {
    work(topic, "w", WORKERS_COUNT, configs, this::count);
  }

  void useKeys(int keysCount, Map<String, String> configs) {
    countJobs(configs);
    send = number -> sendAndWait(message().key(Long.toString(number % keysCount)));
  }

  void priority() {
    countJobs(Map.of("priority.max", "9"));
    send = number -> sendAndWait(message().priority((int) (number % 10)));
  }

  void delay() {
    countJobs(Map.of());
    maxDelay = Duration.ofSeconds(1);
    send =
        number -> {
          long delayMs = ThreadLocalRandom.current().nextLong(maxDelay.toMillis());
          sendAndWait(message().delay(Duration.ofMillis(delayMs)));
        };
  }

  void retryEveryTenth(MqClient own, Job job) {
    if (job.attempt() == 1 && job.message().position().offset() % 10 == 0) {
      throw new RetryAfterException(Duration.ofMillis(10));
    }
    count(own, job);
  }

  void fanOut() {
    copiesCount = 20;
    for (int number = 0; number < copiesCount; number++) {
      work(topic, "w" + number, 1, Map.of(), this::count);
    }
  }

  void idempotencyKey() {
    countJobs(Map.of());
    send = number -> client.sendOnce(topic + number, topic, message().build());
  }

  void atomicCall() {
    countJobs(Map.of());
    String other = createSecondTopic();
    send =
        number -> {
          Message message = message().build();
          client.atomic().write(topic, message).write(other, message).send();
        };
  }

  /** Starts workers that send each job on to a second topic, whose name it returns. */
  String forward() {
    String next = createSecondTopic();
    BiConsumer<MqClient, Job> handler = (own, job) -> own.send(next, job.message()).join();
    work(topic, "w", WORKERS_COUNT / 2, Map.of(), handler);
    return next;
  }

  /** Makes the caller wait until its job has passed through both topics. */
  void roundTrip() {
    var replies = new Semaphore(0);
    BiConsumer<MqClient, Job> reply = (own, job) -> replies.release();
    work(forward(), "w", 1, Map.of(), reply.andThen(this::count));
    send =
        number -> {
          sendAndWait(message());
          replies.acquireUninterruptibly();
        };
  }

  void group() {
    failWith(connect().consumer(topic, topic).start(message -> receivedCount.incrementAndGet()));
  }

  void exactlyOnce() {
    String next = createSecondTopic();
    failWith(connect().consumer(topic, topic).process(messages -> copy(messages, next)));
  }

  List<Write> copy(List<Message> messages, String next) {
    receivedCount.addAndGet(messages.size());
    return messages.stream().map(message -> new Write(next, message)).toList();
  }
}
