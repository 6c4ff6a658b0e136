import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Semaphore;
import mq.client.Job;
import mq.client.Message;
import mq.client.MqClient;
import mq.client.MqException;
import mq.client.Position;
import mq.client.RejectException;
import mq.client.RetryAfterException;
import mq.client.Start;
import mq.client.testing.TestBroker;

/** The driver of the Java library. README.md says what each command does. */
class Driver {
  static MqClient client;
  static String topic;
  static List<String> words;

  public static void main(String[] args) throws Exception {
    if (args[0].equals("obey")) {
      Remote.run(args[1]);
      return;
    }

    topic = args[1];
    words = List.of(args).subList(2, args.length);
    var builder = MqClient.builder();
    if (System.getenv("DELIVERY_TIMEOUT_MS") != null) {
      builder.deliveryTimeout(milliseconds("DELIVERY_TIMEOUT_MS"));
    }
    if (System.getenv("TOKEN_FILE") != null) {
      builder.token(() -> Files.readString(Path.of(System.getenv("TOKEN_FILE"))));
    }
    if (System.getenv("CERT_DIR") != null) {
      Path dir = Path.of(System.getenv("CERT_DIR"));
      builder
          .tls(dir.resolve("ca.crt"))
          .clientCertificate(dir.resolve("tls.crt"), dir.resolve("tls.key"));
    }
    client = builder.build();
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));

    try {
      run(args[0]);
    } catch (MqException error) {
      say("error", error.reason());
    } catch (CompletionException error) {
      say("error", ((MqException) error.getCause()).reason());
    }
  }

  static void run(String command) throws Exception {
    switch (command) {
      case "create" -> create();
      case "send" -> send();
      case "schedule" -> {
        var message = Message.builder().value("later").header("mq-priority", "1").priority(3);
        client
            .send(topic, message.delay(Duration.ofMinutes(1)).ttl(Duration.ofMinutes(2)).build())
            .join();
      }
      case "schedules" -> new Schedules(client, topic).run();
      case "once" -> {
        var stored = client.sendOnce(words.get(0), topic, Message.of(words.get(1)));
        say(stored.positions().get(0).offset(), stored.isRepeat());
      }
      case "atomic" -> {
        var call =
            client.atomic().write(topic, Message.of("a")).write(words.get(0), Message.of("b"));
        var positions = call.commit(topic, List.of(new Position(topic, 0, 1))).send().positions();
        say(positions.get(0).offset(), positions.get(1).offset());
      }
      case "read" -> read();
      case "tail" -> {
        var consumer = client.consumer(topic, topic).from(Start.LATEST).start(it -> say(it.text()));
        client.send(topic, Message.of("marker")).join();
        consumer.await();
      }
      case "consume" ->
          client
              .consumer(topic, topic)
              .rebalanceTimeout(milliseconds("PATIENCE_MS"))
              .start(it -> say(handle(it)))
              .await();
      case "work" ->
          client
              .worker(topic, topic)
              .concurrency(4)
              .hold(milliseconds("PATIENCE_MS"))
              .start(Driver::work)
              .await();
      case "throwaway" -> throwaway();
      case "unclosed" -> MqClient.builder().build().send(topic, Message.of("unclosed"));
      default -> throw new IllegalArgumentException(command);
    }
  }

  static Duration milliseconds(String variable) {
    return Duration.ofMillis(Long.parseLong(System.getenv().getOrDefault(variable, "0")));
  }

  static void say(Object... parts) {
    System.out.println(String.join(" ", List.of(parts).stream().map(String::valueOf).toList()));
  }

  static void create() {
    client.createTopic(topic, 3, 0, Map.of("retention.ms", "3600000"));
    client.createTopic(topic, 3);
    client.createQueue(topic, topic, Map.of("attempts.max", "7"));
  }

  static void send() {
    new BufferedReader(new InputStreamReader(System.in))
        .lines()
        .forEach(
            line -> {
              String key = line.split(" ")[0];
              String value = line.split(" ")[1];
              var message =
                  value.equals("large")
                      ? Message.builder().value(new byte[2_000_000])
                      : Message.builder().value(value);
              if (key.startsWith("@")) {
                message.partition(Integer.parseInt(key.substring(1)));
              } else if (!key.equals("-")) {
                message.key(key);
              }

              long began = System.nanoTime();
              client
                  .send(topic, message.build())
                  .whenComplete(
                      (position, error) -> {
                        if (error == null) {
                          say("stored", value, position.partition(), position.offset());
                        } else {
                          say(
                              "failed",
                              value,
                              ((MqException) error).reason(),
                              (System.nanoTime() - began) / 1_000_000);
                        }
                      });
            });
    client.flush();
  }

  static void read() {
    long number = Long.parseLong(words.get(1));
    var start =
        words.get(0).equals("time")
            ? Start.atTime(Instant.ofEpochMilli(number))
            : Start.atOffset(number);
    for (var reader = client.reader(topic, 0, start); ; ) {
      reader.poll(Duration.ofSeconds(1)).forEach(it -> say(it.position().offset(), it.text()));
    }
  }

  static String handle(Message message) throws InterruptedException {
    if (System.getenv("HANG") != null) {
      say("hanging");
      new Semaphore(0).acquireUninterruptibly();
    }
    String value = String.valueOf(message.text());
    Thread.sleep(value.equals("slow") ? 13_000 : Long.parseLong(words.get(0)));
    if (words.size() > 1) {
      client.send(words.get(1), message);
    }
    return value;
  }

  static void work(Job job) throws InterruptedException {
    String value = handle(job.message());
    if (value.equals("fail") && job.attempt() == 1) {
      throw new IllegalStateException("a planned failure");
    } else if (value.equals("later") && job.attempt() == 1) {
      throw new RetryAfterException(Duration.ofMillis(100));
    } else if (value.equals("reject")) {
      throw new RejectException("no use");
    }
    say(value, job.attempt());
  }

  /**
   * A record outlasts a restart of the library's own test broker, whose stubs can use the client's
   * channel.
   */
  static void throwaway() throws Exception {
    try (var broker = TestBroker.start();
        var own = MqClient.builder().brokers(broker.address()).build()) {
      MqClient.builder().brokers("::1", "compose_mq_1").build().close();
      own.createTopic(topic, 1);
      own.send(topic, Message.of("before")).join();
      broker.restart();
      long offset = own.send(topic, Message.of("after")).join().offset();
      var admin = mq.v1.AdminServiceGrpc.newBlockingStub(own.channel());
      int topicCount =
          admin.listTopics(mq.v1.ListTopicsRequest.getDefaultInstance()).getTopicsCount();
      if (offset != 1 || topicCount != 1) {
        throw new AssertionError(
            "the offset is " + offset + ", and there are " + topicCount + " topics");
      }
      runProgram(broker.address(), "Driver", "unclosed", topic);
      if (own.send(topic, Message.of("last")).join().offset() != 3) {
        throw new AssertionError("a program has ended without sending its message");
      }
    }
  }

  /** Runs a class in another JVM, and returns its exit status. */
  static int runProgram(String address, String... arguments) throws Exception {
    String java = ProcessHandle.current().info().command().orElseThrow();
    String classPath = System.getProperty("java.class.path");
    var program = new ProcessBuilder(java, "-cp", classPath);
    program.command().addAll(List.of(arguments));
    program.environment().put("MQ_BROKERS", address);
    return program.inheritIO().start().waitFor();
  }
}
