import io.nats.client.ConsumeOptions;
import io.nats.client.JetStream;
import io.nats.client.Nats;
import io.nats.client.PublishOptions;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.api.RetentionPolicy;
import io.nats.client.api.StreamConfiguration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;
import mq.client.Message;
import mq.client.MqClient;

/** The full loads of main.go, with the Java clients of mq and NATS. Prints one line of JSON. */
class Jobs {
  static final int WORKERS_COUNT = 8;
  static final int PREFETCH = 64;

  /** Long enough for the compiler to have optimised both clients. */
  static final int WARM_UP_SECONDS = 12;

  static final String QUEUE = "q" + System.currentTimeMillis();
  static final AtomicLong sentCount = new AtomicLong();
  static final AtomicLong doneCount = new AtomicLong();
  static List<String> arguments;

  interface Enqueuer {
    /** Returns when the job is confirmed. */
    void enqueue(String id, byte[] job) throws Exception;
  }

  public static void main(String[] args) throws Exception {
    arguments = List.of(args);
    Enqueuer enqueuer = flag("-server").equals("nats") ? nats() : mq();
    run(enqueuer, WARM_UP_SECONDS);
    System.out.println("started");
    System.out.println(run(enqueuer, Integer.parseInt(flag("-for").replace("s", ""))));
    System.exit(0);
  }

  static String flag(String name) {
    return arguments.get(arguments.indexOf(name) + 1);
  }

  static Enqueuer mq() {
    var builder = MqClient.builder().brokers(flag("-address"));
    var client = builder.build();
    client.createTopic(QUEUE, 0);
    for (int worker = 0; worker < WORKERS_COUNT; worker++) {
      builder
          .build()
          .worker("workers", QUEUE)
          .prefetch(PREFETCH)
          .start(job -> doneCount.incrementAndGet());
    }
    return (id, job) -> {
      if (id == null) {
        client.send(QUEUE, Message.of(job)).get();
      } else {
        client.sendOnce(QUEUE + id, QUEUE, Message.of(job));
      }
    };
  }

  static Enqueuer nats() throws Exception {
    var connection = Nats.connect(flag("-address"));
    var stream =
        StreamConfiguration.builder()
            .name(QUEUE)
            .subjects(QUEUE)
            .retentionPolicy(RetentionPolicy.WorkQueue);
    connection
        .jetStreamManagement()
        .addStream(stream.replicas(Integer.parseInt(flag("-replicas"))).build());
    connection
        .jetStreamManagement()
        .addOrUpdateConsumer(QUEUE, ConsumerConfiguration.builder().durable("workers").build());
    for (int worker = 0; worker < WORKERS_COUNT; worker++) {
      var consumer = Nats.connect(flag("-address")).getConsumerContext(QUEUE, "workers");
      consumer.consume(
          ConsumeOptions.builder().batchSize(PREFETCH).build(),
          job -> {
            doneCount.incrementAndGet();
            job.ack();
          });
    }
    JetStream client = connection.jetStream();
    return (id, job) -> client.publish(QUEUE, job, PublishOptions.builder().messageId(id).build());
  }

  static String run(Enqueuer enqueuer, int seconds) throws Exception {
    final long doneBefore = doneCount.get();
    long began = System.nanoTime();
    boolean hasIds = !arguments.contains("-dedup=false");
    byte[] job = new byte[200];
    Callable<Void> caller =
        () -> {
          while (System.nanoTime() - began < TimeUnit.SECONDS.toNanos(seconds)) {
            long number = sentCount.incrementAndGet();
            enqueuer.enqueue(hasIds ? Long.toString(number) : null, job);
          }
          return null;
        };

    var threads = Executors.newCachedThreadPool();
    for (var result :
        threads.invokeAll(Collections.nCopies(Integer.parseInt(flag("-callers")), caller))) {
      result.get();
    }
    threads.shutdown();
    while (doneCount.get() < sentCount.get()) {
      if (System.nanoTime() - began > TimeUnit.SECONDS.toNanos(seconds + 60)) {
        throw new TimeoutException("the workers do not finish");
      }
      Thread.sleep(1);
    }
    long jobs = doneCount.get() - doneBefore;
    return "{\"jobs\": " + jobs + ", \"rate\": " + jobs * 1e9 / (System.nanoTime() - began) + "}";
  }
}
