import io.grpc.Context;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import io.opentelemetry.sdk.trace.export.SpanExporter;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import mq.client.Job;
import mq.client.JobFailedException;
import mq.client.JobHandle;
import mq.client.JobOptions;
import mq.client.JobStatus;
import mq.client.Message;
import mq.client.MqClient;
import mq.client.MqException;
import mq.client.Position;
import mq.client.PostponeException;
import mq.client.Recovery;
import mq.client.Subscription;
import mq.client.Write;
import mq.client.testing.TestBroker;
import mq.client.tracing.Tracing;

/** One thread of the command obey. README.md says what each step does. */
class Remote implements AutoCloseable {
  static final Context.Key<String> AMBIENT = Context.key("ambient");
  static final List<Subscription> subscriptions = new CopyOnWriteArrayList<>();
  static OpenTelemetry openTelemetry = OpenTelemetry.noop();
  static URI scenario;
  static MqClient client;
  static MqClient otherClient;

  /** The handle that "^" stands for. */
  static volatile JobHandle latestJob;

  final Socket socket = new Socket(scenario.getHost(), scenario.getPort());
  final BufferedReader lines =
      new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8));

  Remote(String greeting) throws IOException {
    socket.setTcpNoDelay(true);
    write(greeting);
  }

  static void run(String address) throws Exception {
    scenario = URI.create("tcp://" + address);
    if (System.getenv("TRACE") == null) {
      client = MqClient.builder().build();
    } else {
      // Without a processor, the SDK makes no spans.
      var discard = SimpleSpanProcessor.create(SpanExporter.composite());
      var tracers = SdkTracerProvider.builder().addSpanProcessor(discard).build();
      openTelemetry = OpenTelemetrySdk.builder().setTracerProvider(tracers).build();
      var tracing = new Tracing(openTelemetry);
      client = MqClient.builder().sendHook(tracing).handlerHook(tracing).build();
    }
    otherClient = MqClient.builder().build();

    try {
      obey("main", null);
    } catch (IOException | RuntimeException error) {
      error.printStackTrace();
    }
    Runtime.getRuntime().halt(0);
  }

  static void obey(String greeting, Job job) throws IOException {
    try (var remote = new Remote(greeting)) {
      for (String line = remote.lines.readLine(); line != null; line = remote.lines.readLine()) {
        if (line.startsWith("return ")) {
          String[] words = line.split(" ");
          job.setResult(words[1].repeat(Integer.parseInt(words[2])));
          return;
        }
        remote.write(reply(line, job));
      }
    }
  }

  void write(String line) throws IOException {
    socket.getOutputStream().write((line + "\n").getBytes(StandardCharsets.UTF_8));
  }

  @Override
  public void close() throws IOException {
    socket.close();
  }

  static String reply(String line, Job job) throws IOException {
    try {
      return step(line, job);
    } catch (MqException error) {
      return outcome(error);
    } catch (CompletionException error) {
      return outcome(error.getCause());
    }
  }

  static String outcome(Throwable error) {
    return error == null ? "ok" : "failed " + ((MqException) error).reason();
  }

  static String step(String line, Job job) throws IOException {
    String[] words = line.split(" ");
    switch (words[0]) {
      case "caller" -> new Thread(Remote::call).start();
      case "flush" -> client.flush();
      case "close" -> client.close();
      case "work" -> work(words);
      case "consume" -> consume(words[1], words.length > 2);
      case "process" -> process(words[1], words[2]);
      case "stop" -> subscriptions.forEach(it -> new Thread(() -> stop(it)).start());
      case "extend" -> job.extend(milliseconds(words[1]));
      case "progress" -> job.progress(words[1]);
      case "echo" -> echo(words[1]);
      case "fail" -> throw new IllegalStateException(line.substring("fail ".length()));
      case "postpone" -> throw new PostponeException(milliseconds(words[1]));
      default -> {
        return answer(words, job);
      }
    }
    return "ok";
  }

  static String answer(String[] words, Job job) throws IOException {
    return switch (words[0]) {
      case "ambient" -> AMBIENT.get() == null ? "unset" : "set";
      case "send" -> send(words[1], words[2], words[3]);
      case "once" -> sendOnce(words[1], words[2], words[3], milliseconds(words[4]));
      case "bytes" -> sendBytes(words[1]);
      case "trace" -> Span.current().getSpanContext().getTraceId();
      case "broker" -> startBroker();
      case "signal" -> awaitSignal(job);
      case "id" -> Objects.requireNonNullElse(job.id(), "-");
      default -> jobReply(words);
    };
  }

  static String jobReply(String[] words) {
    try {
      return jobStep(words);
    } catch (JobFailedException error) {
      return "failed JOB_FAILED " + describe(error.status());
    } catch (TimeoutException error) {
      return "failed TIMEOUT";
    } catch (IllegalArgumentException error) {
      return "failed INVALID_REQUEST";
    }
  }

  static String jobStep(String[] words) throws TimeoutException {
    return switch (words[0]) {
      case "enqueue" -> enqueue(words);
      case "status" ->
          describe(
              words.length > 3 ? handle(words).inGroup(words[3]).status() : handle(words).status());
      case "wait" -> describe(handle(words).await(milliseconds(words[3])));
      case "result" -> describe(handle(words).result(milliseconds(words[3])));
      case "call" -> describe(client.call(words[1], Message.of(words[2]), milliseconds(words[3])));
      case "calls" -> callMany(words[1], Integer.parseInt(words[2]));
      case "cancel" -> String.valueOf(handle(words).cancel());
      case "reschedule" -> {
        handle(words).reschedule(milliseconds(words[3]));
        yield "ok";
      }
      default -> throw new UnsupportedOperationException(words[0]);
    };
  }

  static JobHandle handle(String[] words) {
    return words[2].equals("^") ? latestJob : client.job(words[1], words[2]);
  }

  static String enqueue(String[] words) {
    var message = Message.builder().value(words[3]);
    if (!words[4].equals("0")) {
      message.delay(milliseconds(words[4]));
    }
    var options = words[2].equals("-") ? JobOptions.unnamed() : JobOptions.id(words[2]);

    var job =
        client.enqueue(words[1], message.build(), words.length > 5 ? options.replace() : options);
    latestJob = job;
    return job.position().partition() + " " + job.position().offset() + " " + job.existed();
  }

  static String callMany(String topic, int count) {
    var matchesCount = new AtomicInteger();
    try (var callers = Executors.newVirtualThreadPerTaskExecutor()) {
      for (int number = 0; number < count; number++) {
        String value = String.valueOf(number);
        callers.execute(
            () -> {
              if (jobReply(new String[] {"call", topic, value, "60000"}).equals("=" + value)) {
                matchesCount.incrementAndGet();
              }
            });
      }
    }
    return matchesCount.toString();
  }

  static void echo(String topic) {
    var worker = client.worker(topic, topic).concurrency(4);
    watch(topic, worker.start(job -> job.setResult(job.message().value())));
  }

  static String describe(JobStatus status) {
    return "%s|%d|%d|%s|%s|%d|%s|%s"
        .formatted(
            status.state(),
            status.position().offset(),
            status.attempt(),
            status.worker(),
            status.progress(),
            status.dueAt() == null ? 0 : status.dueAt().toEpochMilli(),
            describe(status.result()),
            status.error());
  }

  static String describe(byte[] result) {
    return result == null ? "none" : "=" + new String(result, StandardCharsets.UTF_8);
  }

  static Duration milliseconds(String number) {
    return Duration.ofMillis(Long.parseLong(number));
  }

  static void call() {
    var context = Context.current().withValue(AMBIENT, "set").withCancellation();
    context.cancel(null);
    context.attach();
    openTelemetry.getTracer("driver").spanBuilder("caller").startSpan().makeCurrent();
    try {
      obey("caller", null);
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  static String send(String topic, String value, String how) {
    Message message = Message.of(value);
    switch (how) {
      case "wait" -> client.send(topic, message).join();
      case "forget" -> client.send(topic, message);
      case "success" -> client.send(topic, message).thenAccept(position -> {});
      case "other" -> otherClient.send(topic, message);
      case "once" -> client.sendOnce(value, topic, message);
      case "atomic" -> client.atomic().write(topic, message).send();
      case "callback" -> {
        return client.send(topic, message).handle((position, error) -> outcome(error)).join();
      }
      default -> throw new IllegalArgumentException(how);
    }
    return "ok";
  }

  static String sendOnce(String topic, String key, String value, Duration delay) {
    var message = Message.builder().value(value);
    if (!delay.isZero()) {
      message.delay(delay);
    }
    var stored = client.sendOnce(key, topic, message.build());
    var position = stored.positions().get(0);
    return position.partition() + " " + position.offset() + " " + stored.isRepeat();
  }

  /** The library takes only arrays, which the program may reuse at once. */
  static String sendBytes(String topic) {
    byte[] value = {1, 2, 3, 4};
    Message message = Message.of(value);
    value[0] = 0;
    client.send(topic, message).join();
    return "1";
  }

  static String startBroker() throws IOException {
    System.setProperty("java.io.tmpdir", System.getenv("TMPDIR"));
    return TestBroker.start().address();
  }

  static String awaitSignal(Job job) {
    try {
      Thread.sleep(Long.MAX_VALUE);
      return "none";
    } catch (InterruptedException expected) {
      return job.signal().name().toLowerCase(Locale.ROOT).replace('_', '-');
    }
  }

  static void work(String[] words) {
    String topic = words[1];
    var worker = client.worker(topic, topic).concurrency(Integer.parseInt(words[2]));
    worker.hold(milliseconds(words[3]));
    if (!words[4].equals("0")) {
      worker.stopTimeout(milliseconds(words[4]));
    }
    watch(topic, worker.start(job -> obey(greeting(topic, job), job)));
  }

  static String greeting(String topic, Job job) {
    var token = job.fencingToken();
    return "job %s %s %d %d %d"
        .formatted(topic, job.message().text(), job.attempt(), token.epoch(), token.number());
  }

  static void consume(String topic, boolean asks) {
    var consumer = client.consumer(topic, topic);
    if (asks) {
      consumer.onError(Remote::ask);
    }
    watch(topic, consumer.start(message -> obey("record " + topic + " " + message.text(), null)));
  }

  static Recovery ask(Message message, Throwable error, int failuresCount) throws IOException {
    String topic = message.position().topic();
    String greeting = "failure %s %s %d %s".formatted(topic, message.text(), failuresCount, error);
    try (var remote = new Remote(greeting)) {
      String[] words = remote.lines.readLine().split(" ");
      return switch (words[0]) {
        case "retry" -> Recovery.retryAfter(milliseconds(words[1]));
        case "skip" -> Recovery.SKIP;
        case "dead" -> Recovery.deadLetter(words[1]);
        default -> Recovery.STOP;
      };
    }
  }

  static void process(String topic, String output) {
    var consumer = client.consumer(topic, topic);
    watch(topic, consumer.process(batch -> batch.stream().map(it -> result(output, it)).toList()));
  }

  static Write result(String output, Message size) {
    return new Write(output, Message.of(new byte[Integer.parseInt(size.text())]));
  }

  static void watch(String topic, Subscription subscription) {
    subscriptions.add(subscription);
    subscription
        .ended()
        .whenComplete((result, error) -> Driver.say("ended", topic + ending(error)));
  }

  static String ending(Throwable wrapped) {
    if (wrapped == null) {
      return "";
    }
    var error = (MqException) wrapped.getCause();
    if (!error.reason().equals("HANDLER_FAILED")) {
      return " " + error.reason();
    }
    Position position = error.position();
    return " " + position.partition() + " " + position.offset() + " " + error.getMessage();
  }

  static void stop(Subscription subscription) {
    try {
      subscription.close();
    } catch (MqException expected) {
      // The end of each subscription is printed by watch.
    }
  }
}
