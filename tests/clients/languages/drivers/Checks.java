import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import mq.client.Job;
import mq.client.JobOptions;
import mq.client.JobStatus;
import mq.client.Message;
import mq.client.MqClient;
import mq.client.MqException;
import mq.client.Position;
import mq.client.SendHook;
import mq.client.Start;
import mq.client.Write;
import mq.client.testing.TestBroker;
import mq.v1.CancelRequest;
import mq.v1.QueueServiceGrpc;

/** Tests what is particular to the Java library: its futures, interrupts, threads and hooks. */
class Checks {
  static final long PATIENCE_SECONDS = 240;
  static final Message MESSAGE = Message.of("x");

  /** A compacted topic refuses messages without a key. */
  static final String REFUSING = "refusing";

  static final String ACCEPTING = "accepting";

  static String address;

  public static void main(String[] args) throws Exception {
    var limit = CompletableFuture.delayedExecutor(PATIENCE_SECONDS, TimeUnit.SECONDS);
    Thread main = Thread.currentThread();
    limit.execute(() -> giveUp(main));
    main.setUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          Runtime.getRuntime().halt(1);
        });

    switch (args.length == 0 ? "all" : args[0]) {
      case "outdated" -> outdatedGrpcIsRefused();
      case "abandon" -> abandonHandler();
      default -> checkAll();
    }
  }

  static void giveUp(Thread main) {
    System.err.println("the checks hang at " + List.of(main.getStackTrace()));
    Runtime.getRuntime().halt(1);
  }

  static void checkAll() throws Exception {
    try (var broker = TestBroker.start()) {
      address = broker.address();
      try (var client = builder().build()) {
        client.createTopic(REFUSING, 1, 0, Map.of("cleanup.policy", "compact"));
        client.createTopic(ACCEPTING, 1);
        flushReportsFailuresOfHelpers(client);
        flushReportsFailuresOfParallelStreams(client);
        onlyReceivingAnErrorHandlesIt(client);
        manyFailuresAreCountedExactly(client);
        interruptStaysWithItsJob(client);
        abandonedHandlerLetsProgramExit(client);
        largeResultsArrive(client);
        interruptEndsOnlyItsOwnWait(client);
      }
      expiredWaitHandlesNothing();
      closeReportsFailuresOfEndedThreads();
      hooksSeeEverySend();
      keyedCallsShareOneRequest();
      abandonedKeyedCallIsNotSent();
      unconfirmedCallTimesOut();
    }
    requestsAreSplitToTheBrokersLimit();
    jobsShareRequestsAndFailAlone();
  }

  static MqClient.Builder builder() {
    return MqClient.builder().brokers(address);
  }

  static void expect(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError("expected " + expected + ", but got " + actual);
    }
  }

  /** Returns the reason of the call's failure, or "ok". */
  static String outcome(Runnable call) {
    try {
      call.run();
      return "ok";
    } catch (MqException error) {
      return error.reason();
    } catch (CompletionException error) {
      return ((MqException) error.getCause()).reason();
    }
  }

  static <T> T onNewThread(Callable<T> call) throws Exception {
    var task = new FutureTask<>(call);
    new Thread(task).start();
    return task.get();
  }

  /** Waits for all sends, without being told of this thread's failures. */
  static void settle(MqClient client) throws Exception {
    expect("ok", onNewThread(() -> sendAndFlush(client)));
  }

  static String sendAndFlush(MqClient client) {
    client.send(ACCEPTING, MESSAGE);
    return outcome(client::flush);
  }

  /** The helper fails in more rounds than the client keeps errors for. */
  static void flushReportsFailuresOfHelpers(MqClient client) throws Exception {
    var helper = Executors.newSingleThreadExecutor();
    expect("ok", sendAndFlush(client));
    for (int round = 0; round < 110; round++) {
      helper.submit(() -> client.send(REFUSING, MESSAGE)).get();
      expect("INVALID_REQUEST", outcome(client::flush));
      expect("ok", outcome(client::flush));
    }
    expect("INVALID_REQUEST", helper.submit(() -> outcome(client::flush)).get());
    expect("ok", helper.submit(() -> outcome(client::flush)).get());

    // The client is closed without an error, although this failure has not reached its sender.
    helper.submit(() -> client.send(REFUSING, MESSAGE)).get();
    expect("INVALID_REQUEST", outcome(client::flush));
    helper.shutdown();
  }

  static void flushReportsFailuresOfParallelStreams(MqClient client) throws Exception {
    Thread caller = Thread.currentThread();
    var refused = new CompletableFuture<Void>();
    IntStream.range(0, 2)
        .parallel()
        .forEach(
            number -> {
              if (Thread.currentThread() == caller) {
                refused.join();
              } else {
                client.send(REFUSING, MESSAGE);
                refused.complete(null);
              }
            });
    expect("INVALID_REQUEST", sendAndFlush(client));
    expect("ok", outcome(client::flush));

    var pool = new ForkJoinPool(1);
    var sent = new CompletableFuture<Void>();
    var told = new CompletableFuture<Void>();
    final var ownOutcome =
        CompletableFuture.supplyAsync(
            () -> {
              client.send(REFUSING, MESSAGE);
              sent.complete(null);
              told.join();
              return outcome(client::flush);
            },
            pool);
    sent.join();
    expect("INVALID_REQUEST", sendAndFlush(client));
    told.complete(null);
    expect("INVALID_REQUEST", ownOutcome.join());
    pool.shutdown();
  }

  static void outdatedGrpcIsRefused() {
    try {
      MqClient.builder();
      throw new AssertionError("grpc-java 1.53 was accepted");
    } catch (IllegalStateException error) {
      expect(true, error.getMessage().matches(".*grpc-java 1\\.68.* 1\\.53\\.0.*"));
    }
  }

  static void onlyReceivingAnErrorHandlesIt(MqClient client) throws Exception {
    List<Consumer<CompletableFuture<Position>>> handling =
        List.of(
            it -> outcome(it::join),
            it -> outcome(it.thenApply(Position::offset).thenRun(() -> {})::join),
            it -> it.thenAccept(position -> {}).exceptionally(error -> null),
            it -> it.whenCompleteAsync((position, error) -> {}),
            it -> it.handleAsync((position, error) -> null, Runnable::run),
            it -> it.exceptionallyCompose(CompletableFuture::failedFuture));
    List<Consumer<CompletableFuture<Position>>> ignoring =
        List.of(
            it -> it.thenAccept(position -> {}),
            it -> it.thenApply(Position::offset).thenRunAsync(() -> {}),
            it -> it.orTimeout(1, TimeUnit.DAYS).thenRun(() -> {}));

    for (var uses : List.of(handling, ignoring)) {
      for (var use : uses) {
        String expected = uses == handling ? "ok" : "INVALID_REQUEST";
        use.accept(client.send(REFUSING, MESSAGE));
        expect(expected, outcome(client::flush));

        var failed = client.send(REFUSING, MESSAGE);
        settle(client);
        use.accept(failed);
        expect(expected, outcome(client::flush));
      }
    }
  }

  /**
   * More sends fail than the client keeps errors for, and the program then looks at all but one.
   */
  static void manyFailuresAreCountedExactly(MqClient client) throws Exception {
    for (int ignoredCount = 0; ignoredCount < 2; ignoredCount++) {
      List<CompletableFuture<Position>> sends = new ArrayList<>();
      for (int number = 0; number < 110; number++) {
        sends.add(client.send(REFUSING, MESSAGE));
        settle(client);
      }
      sends.subList(0, sends.size() - ignoredCount).forEach(it -> outcome(it::join));
      expect(ignoredCount == 0 ? "ok" : "INVALID_REQUEST", outcome(client::flush));
    }
  }

  /** The token function holds the sends back until the program has used their futures. */
  static void expiredWaitHandlesNothing() throws Exception {
    var gate = new CompletableFuture<String>();
    try (var client = builder().token(gate::get).deliveryTimeout(Duration.ofMillis(1)).build()) {
      var awaited = client.send(REFUSING, MESSAGE);
      try {
        awaited.get(1, TimeUnit.MILLISECONDS);
        throw new AssertionError("the send has not waited for its token");
      } catch (TimeoutException expected) {
        expect(false, awaited.isDone());
      }
      var other = Executors.newSingleThreadExecutor();
      final var all =
          other
              .submit(
                  () -> CompletableFuture.allOf(client.send(REFUSING, MESSAGE).thenRun(() -> {})))
              .get();

      gate.completeExceptionally(new IOException("no token"));
      expect("TOKEN_FAILED", outcome(client::flush));
      expect("TOKEN_FAILED", outcome(all::join));
      expect("ok", other.submit(() -> outcome(client::flush)).get());
      other.shutdown();
    }
  }

  /** Starts a keyed call on a new thread, and returns when the call waits for its outcome. */
  static FutureTask<String> beginKeyedCall(
      MqClient client, String key, String topic, Message message) {
    return begin(() -> outcome(() -> client.sendOnce(key, topic, message)));
  }

  /** Returns when the call is blocked or has ended. */
  static FutureTask<String> begin(Callable<String> call) {
    var task = new FutureTask<>(call);
    var thread = new Thread(task);
    thread.start();
    while (thread.getState() != Thread.State.TIMED_WAITING && !task.isDone()) {
      LockSupport.parkNanos(100_000);
    }
    return task;
  }

  /** The token function counts the requests, and holds the first back until all calls wait. */
  static void keyedCallsShareOneRequest() throws Exception {
    var gate = new CompletableFuture<String>();
    var requestsCount = new AtomicInteger();
    Callable<String> token =
        () -> {
          requestsCount.incrementAndGet();
          return gate.get();
        };
    try (var client = builder().token(token).timeout(Duration.ofMinutes(1)).build()) {
      List<FutureTask<String>> calls = new ArrayList<>();
      for (int number = 0; number < 20; number++) {
        calls.add(beginKeyedCall(client, "shared" + number, ACCEPTING, MESSAGE));
      }
      var refused = beginKeyedCall(client, "refused", REFUSING, MESSAGE);
      gate.complete("token");

      expect("INVALID_REQUEST", refused.get());
      for (var call : calls) {
        expect("ok", call.get());
      }
      expect(1, requestsCount.get());
    }
  }

  /** An interrupted call that has not left the client is not stored, and frees the buffer. */
  static void abandonedKeyedCallIsNotSent() {
    var gate = new CompletableFuture<String>();
    try (var client = builder().token(gate::get).bufferBytes(1).build()) {
      Thread.currentThread().interrupt();
      try {
        client.sendOnce("abandoned", ACCEPTING, MESSAGE);
        throw new AssertionError("the call has not waited for its token");
      } catch (MqException error) {
        expect("CANCELLED false", error.reason() + " " + error.isOutcomeUnknown());
        expect(true, Thread.interrupted());
      }

      gate.complete("token");
      expect(false, client.sendOnce("abandoned", ACCEPTING, MESSAGE).isRepeat());
    }
  }

  /** Only the message that exceeds the limit by itself fails, and the others keep their order. */
  static void requestsAreSplitToTheBrokersLimit() throws Exception {
    final int partitionsCount = 4;
    var small = Message.builder().value(new byte[20_000]);
    var gate = new CompletableFuture<String>();
    try (var broker = TestBroker.start(Map.of("limits.request_bytes_max", "64KiB"));
        var admin = MqClient.builder().brokers(broker.address()).build();
        var client = MqClient.builder().brokers(broker.address()).token(gate::get).build()) {
      admin.createTopic("keyed", 1);
      admin.createTopic("batched", partitionsCount);
      final var before = beginKeyedCall(client, "before", "keyed", small.build());
      final var large = beginKeyedCall(client, "large", "keyed", Message.of(new byte[200_000]));
      final var after = beginKeyedCall(client, "after", "keyed", small.build());
      gate.complete("token");
      expect(
          List.of("ok", "BATCH_TOO_LARGE", "ok"), List.of(before.get(), large.get(), after.get()));

      // This client has not yet learnt the limit.
      List<CompletableFuture<Position>> sends = new ArrayList<>();
      for (int number = 0; number < 25 * partitionsCount; number++) {
        sends.add(admin.send("batched", small.partition(number % partitionsCount).build()));
      }
      for (int number = 0; number < sends.size(); number++) {
        var expected = new Position("batched", number % partitionsCount, number / partitionsCount);
        expect(expected, sends.get(number).join());
      }
    }
  }

  /** The first requests wait for their token, so that the later jobs share one with a large job. */
  static void jobsShareRequestsAndFailAlone() throws Exception {
    final int count = 64;
    var gate = new CompletableFuture<String>();
    var requestsCount = new AtomicInteger();
    Callable<String> token =
        () -> {
          requestsCount.incrementAndGet();
          return gate.get();
        };
    try (var broker = TestBroker.start(Map.of("limits.request_bytes_max", "64KiB"));
        var admin = MqClient.builder().brokers(broker.address()).build();
        var client = MqClient.builder().brokers(broker.address()).token(token).build()) {
      admin.createTopic("jobs", 1);
      admin.createQueue("g", "jobs", Map.of());
      List<FutureTask<String>> calls = new ArrayList<>();
      for (int number = 0; number < count; number++) {
        var message = number == count / 2 ? Message.of(new byte[200_000]) : MESSAGE;
        var options = JobOptions.id("job" + number);
        calls.add(begin(() -> outcome(() -> client.enqueue("jobs", message, options))));
      }
      gate.complete("token");

      for (int number = 0; number < count; number++) {
        expect(number == count / 2 ? "BATCH_TOO_LARGE" : "ok", calls.get(number).get());
      }
      expect(true, requestsCount.get() < count / 2);
      expect(count - 1L, admin.send("jobs", MESSAGE).join().offset());
    }
  }

  /** The timeout of a call also covers its enqueueing. */
  static void unconfirmedCallTimesOut() {
    var gate = new CompletableFuture<String>();
    try (var client = builder().token(gate::get).build()) {
      client.call(ACCEPTING, MESSAGE, Duration.ofMillis(100));
      throw new AssertionError("the call has not waited for its token");
    } catch (TimeoutException error) {
      expect("DEADLINE_EXCEEDED", ((MqException) error.getCause()).reason());
    } finally {
      gate.complete("token");
    }
  }

  /** The results are equal, and together exceed one request. Each needs an Ack of its own. */
  static void largeResultsArrive(MqClient client) throws Exception {
    final int count = 40;
    final String result = "x".repeat(64 << 10);
    client.createTopic("large", 1);
    client.createQueue("g", "large", Map.of());
    var jobs =
        IntStream.range(0, count)
            .mapToObj(number -> client.enqueue("large", MESSAGE, JobOptions.id("job" + number)))
            .toList();

    var worker = client.worker("g", "large").concurrency(count).start(job -> job.setResult(result));
    for (var job : jobs) {
      expect(true, result.equals(job.await(Duration.ofSeconds(PATIENCE_SECONDS)).resultText()));
    }
    worker.close();
  }

  static void interruptEndsOnlyItsOwnWait(MqClient client) throws Exception {
    var patience = Duration.ofSeconds(PATIENCE_SECONDS);
    client.createTopic("awaited", 1);
    client.createQueue("g", "awaited", Map.of());
    var job = client.enqueue("awaited", MESSAGE, JobOptions.id("a"));
    final var other = begin(() -> job.await(patience).state().name());

    Thread.currentThread().interrupt();
    try {
      job.await(patience);
      throw new AssertionError("the wait has ignored its interrupt");
    } catch (MqException error) {
      expect("CANCELLED true", error.reason() + " " + Thread.interrupted());
    }

    expect(true, job.cancel());
    expect("CANCELLED", other.get());
    expect(JobStatus.State.CANCELLED, job.await(Duration.ZERO).state());
  }

  static void closeReportsFailuresOfEndedThreads() throws Exception {
    var client = builder().build();
    onNewThread(() -> client.send(REFUSING, MESSAGE).isDone());
    expect("ok", sendAndFlush(client));
    System.gc();
    expect("INVALID_REQUEST", outcome(client::close));
    expect("ok", outcome(client::close));
  }

  /**
   * One thread runs all jobs. Each even one is cancelled, and ends before, during or after its
   * interrupt, which it never clears.
   */
  static void interruptStaysWithItsJob(MqClient client) throws Exception {
    final int count = 60;
    client.createTopic("cancelled", 1);
    client.createTopic("results", 1);
    var queues = QueueServiceGrpc.newFutureStub(client.channel());
    var cancel = CancelRequest.newBuilder().setTopic("cancelled").setGroup("g").build();
    var seen = new LinkedBlockingQueue<String>();
    var worker =
        client
            .worker("g", "cancelled")
            .start(
                job -> {
                  long offset = job.message().position().offset();
                  if (offset % 2 == 1) {
                    String sent = outcome(client.send("results", MESSAGE)::join);
                    seen.add(
                        sent + " " + job.signal() + " " + Thread.currentThread().isInterrupted());
                    return;
                  }

                  var cancelled = queues.cancel(cancel.toBuilder().addOffsets(offset).build());
                  while ((offset % 6 == 0 && !Thread.currentThread().isInterrupted())
                      || (offset % 6 == 2 && !cancelled.isDone())) {
                    LockSupport.parkNanos(100_000);
                  }
                  if (offset % 6 == 0) {
                    expect(Job.Signal.CANCELLED, job.signal());
                    seen.add(outcome(client.send("results", MESSAGE)::join) + " null false");
                  }
                });

    for (int number = 0; number < count; number++) {
      client.send("cancelled", MESSAGE);
    }
    for (int number = 0; number < count / 2 + count / 6; number++) {
      expect("ok null false", seen.take());
    }
    worker.close();
  }

  static void abandonedHandlerLetsProgramExit(MqClient client) throws Exception {
    client.createTopic("abandoned", 1);
    client.send("abandoned", MESSAGE).join();
    expect(0, Driver.runProgram(address, "Checks", "abandon"));

    var attempt = new CompletableFuture<Integer>();
    var worker = client.worker("g", "abandoned").start(job -> attempt.complete(job.attempt()));
    expect(1, attempt.get());
    worker.close();
  }

  static void abandonHandler() throws InterruptedException {
    var begun = new CountDownLatch(1);
    try (var client = MqClient.builder().build()) {
      client
          .worker("g", "abandoned")
          .stopTimeout(Duration.ZERO)
          .start(
              job -> {
                begun.countDown();
                new Semaphore(0).acquireUninterruptibly();
              });
      begun.await();
    }
  }

  static void hooksSeeEverySend() throws Exception {
    var outcomes = new LinkedBlockingQueue<String>();
    SendHook hook =
        outgoing -> {
          outgoing.setHeader("id", UUID.randomUUID().toString());
          outgoing.whenComplete(
              (position, error) ->
                  outcomes.add(
                      outgoing.topic() + " " + (error == null ? position.offset() : "failed")));
        };
    try (var client = builder().sendHook(hook).build()) {
      client.createTopic("in", 1);
      client.createTopic("out", 1);
      client.send(REFUSING, MESSAGE);
      expect("INVALID_REQUEST", outcome(client::flush));
      expect("refusing failed", outcomes.take());

      var call = client.atomic().write("in", MESSAGE);
      expect(false, call.send().isRepeat());
      expect(true, call.send().isRepeat());
      client.consumer("g", "in").process(batch -> List.of(new Write("out", MESSAGE)));
      for (String expected : List.of("in 0", "in 0", "out 0")) {
        expect(expected, outcomes.take());
      }

      var reader = client.reader("out", 0, Start.EARLIEST);
      expect(1, reader.poll(Duration.ofSeconds(PATIENCE_SECONDS)).get(0).headers().size());
      expect(List.of(), MESSAGE.headers());
    }
  }
}
