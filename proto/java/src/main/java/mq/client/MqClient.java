package mq.client;

import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.stub.MetadataUtils;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import mq.v1.AdminServiceGrpc;
import mq.v1.ConfigureQueueRequest;
import mq.v1.CreateTopicRequest;
import mq.v1.DeleteScheduleRequest;
import mq.v1.DescribeTopicRequest;
import mq.v1.ListSchedulesRequest;
import mq.v1.PauseScheduleRequest;
import mq.v1.QueueServiceGrpc;
import mq.v1.RunScheduleRequest;
import mq.v1.ScheduleServiceGrpc;
import mq.v1.SetScheduleRequest;

/**
 * A connection to a cluster. It uses one broker at a time, and turns to the next when that one
 * fails. It is thread-safe, so create one for the whole program. Blocking methods throw {@link
 * MqException}.
 */
public final class MqClient implements AutoCloseable {
  /** The largest page of a list that the API allows. */
  private static final int PAGE_SIZE = 1_000;

  final Brokers brokers;
  final SendHook sendHook;
  final HandlerHook handlerHook;
  private final Ledger ledger = new Ledger();
  final Producer producer;
  private final Jobs jobs;
  private final Set<Session<?, ?>> sessions = ConcurrentHashMap.newKeySet();

  /** The producer's threads are daemons, so the JVM would otherwise drop unconfirmed messages. */
  private final Thread exitHook = new Thread(this::awaitSendsAtExit, "mq-exit");

  private MqClient(Settings settings) {
    brokers = new Brokers(settings);
    sendHook = settings.sendHook;
    handlerHook = settings.handlerHook;
    producer = new Producer(brokers, ledger, settings);
    jobs = new Jobs(this);
    unlessExiting(() -> Runtime.getRuntime().addShutdownHook(exitHook));
  }

  /**
   * Returns a builder whose defaults are those of mqctl: MQ_BROKERS, MQ_CA, MQ_TOKEN, MQ_USER and
   * MQ_PASSWORD.
   *
   * @throws IllegalStateException if grpc-java is older than 1.68, or protobuf-java older than 3.25
   */
  public static Builder builder() {
    Dependencies.check();
    return new Builder();
  }

  /**
   * Stores a message. This blocks only while the buffer is full, and the future completes when the
   * message is durable.
   *
   * <p>Concurrent sends share requests, without waiting for others to join. Retries store no
   * duplicates, and the messages of a key or of a chosen partition keep their order. A callback of
   * the future should not block, because it holds up those of other messages.
   *
   * <p>A program handles a failure by waiting for the future, or with a callback that receives
   * errors. An unhandled failure fails the job or commit of the handler on whose thread the message
   * was sent. Outside handlers, it is thrown by {@link #flush}, or else by {@link #close}.
   */
  public CompletableFuture<Position> send(String topic, Message message) {
    return producer.send(topic, message);
  }

  /**
   * Waits for all messages that were sent before, and throws the first unhandled failure among
   * those of the calling thread. In a handler, this covers only that handler's messages.
   *
   * <p>Outside handlers, it also throws a failure of another thread that nobody has been told of,
   * if the caller has sent nothing since its last flush, or if the sender belongs to a {@code
   * ForkJoinPool}, as in a parallel stream. The sender's own flush still throws that failure.
   */
  public void flush() {
    HandlerSends own = HandlerThread.sendsOfCaller();
    if (own != null) {
      own.flush();
    } else {
      ledger.flush();
    }
  }

  /**
   * Stores a message once for its idempotency key, even if another process repeats the call within
   * the topic's idempotency.window.ms, by default five minutes. This blocks for at most the
   * client's timeout. Concurrent calls share requests and the buffer with {@link #send}, and may be
   * stored in any order.
   */
  public Stored sendOnce(String idempotencyKey, String topic, Message message) {
    return Outgoing.around(
        sendHook,
        List.of(new Write(topic, message)),
        shown ->
            new KeyedCall(producer, idempotencyKey, topic, shown.getFirst().message()).run(shown));
  }

  /**
   * Stores a job without an ID like {@link #send}, and blocks until it is durable. Its outcome is
   * kept only if a wait begins before it ends.
   */
  public JobHandle enqueue(String topic, Message message) {
    return enqueue(topic, message, JobOptions.unnamed());
  }

  /**
   * Stores a job, and blocks until it is durable. Concurrent calls share requests and the buffer. A
   * job with an ID is retried for at most the client's timeout, and its outcome is kept for the
   * queue's outcome.ttl.ms.
   */
  public JobHandle enqueue(String topic, Message message, JobOptions options) {
    return jobs.enqueue(topic, message, options);
  }

  /** Returns a handle for the newest job with this ID, without making a call. */
  public JobHandle job(String topic, String id) {
    return jobs.handle(topic, id);
  }

  /** Returns a handle for the message at a position, without making a call. */
  public JobHandle job(Position position) {
    return jobs.handle(position);
  }

  /**
   * Enqueues a job with a unique ID, and waits for its result; see {@link JobHandle#result}.
   *
   * @throws TimeoutException if the timeout passes first, which does not cancel the job
   */
  public byte[] call(String topic, Message message, Duration timeout) throws TimeoutException {
    return call(topic, message, JobOptions.unnamed(), timeout);
  }

  /** Makes a call with options. The job gets a unique ID unless they give it one. */
  public byte[] call(String topic, Message message, JobOptions options, Duration timeout)
      throws TimeoutException {
    return jobs.call(topic, message, options, timeout);
  }

  /** Begins a call that takes effect completely or not at all. */
  public AtomicCall atomic() {
    return new AtomicCall(this);
  }

  /** Begins to describe a member of a consumer group. */
  public ConsumerBuilder consumer(String group, String... topics) {
    return new ConsumerBuilder(this, group, List.of(topics));
  }

  /** Begins to describe a worker on a group's queues. */
  public WorkerBuilder worker(String group, String... topics) {
    return new WorkerBuilder(this, group, List.of(topics));
  }

  /** Returns a reader whose position is fixed. */
  public PartitionReader reader(String topic, int partition, Start start) {
    return new PartitionReader(brokers, topic, partition, start);
  }

  /**
   * Creates a topic. An existing one is left unchanged, and is an error if it has fewer partitions.
   * Zero partitions stand for the cluster's default.
   */
  public void createTopic(String topic, int partitions) {
    createTopic(topic, partitions, 0, Map.of());
  }

  /**
   * Creates a topic with a number of replicas, or 0 for the default, and with topic configs, such
   * as retention.ms.
   */
  public void createTopic(String topic, int partitions, int replicas, Map<String, String> configs) {
    var request =
        CreateTopicRequest.newBuilder()
            .setTopic(topic)
            .setPartitionCount(partitions)
            .setReplicationFactor(replicas)
            .putAllConfigs(configs);
    try {
      brokers.call(AdminServiceGrpc.getCreateTopicMethod(), request.build());
    } catch (MqException error) {
      if (!error.is("TOPIC_EXISTS")) {
        throw error;
      }
    }
  }

  /**
   * Creates a group's queue on a topic if there is none, and sets these queue configs, such as
   * attempts.max.
   */
  public void createQueue(String group, String topic, Map<String, String> configs) {
    var request =
        ConfigureQueueRequest.newBuilder().setGroup(group).setTopic(topic).putAllSet(configs);
    brokers.call(QueueServiceGrpc.getConfigureQueueMethod(), request.build());
  }

  /** Returns the number of partitions of a topic. */
  public int partitionCount(String topic) {
    var request = DescribeTopicRequest.newBuilder().setTopic(topic).build();
    return brokers
        .call(AdminServiceGrpc.getDescribeTopicMethod(), request)
        .getTopic()
        .getPartitionCount();
  }

  /**
   * Creates a schedule, or replaces the one with its name. An identical schedule keeps its ticks,
   * and a paused one stays paused, so every replica of a program may call this at startup.
   */
  public Schedule.Change setSchedule(Schedule schedule) {
    var request = SetScheduleRequest.newBuilder().setSchedule(schedule.definition).build();
    return Schedule.Change.of(brokers.call(ScheduleServiceGrpc.getSetScheduleMethod(), request));
  }

  /** Returns the schedules of all topics, in the order of their names. */
  public List<Schedule.Info> listSchedules() {
    return listSchedules("");
  }

  /** Returns the schedules of a topic, in the order of their names. */
  public List<Schedule.Info> listSchedules(String topic) {
    var schedules = new ArrayList<Schedule.Info>();
    var request = ListSchedulesRequest.newBuilder().setPageSize(PAGE_SIZE).setTopic(topic);
    do {
      var page = brokers.call(ScheduleServiceGrpc.getListSchedulesMethod(), request.build());
      page.getSchedulesList().forEach(listed -> schedules.add(Schedule.Info.of(listed)));
      request.setPageToken(page.getNextPageToken());
    } while (!request.getPageToken().isEmpty());
    return List.copyOf(schedules);
  }

  /** Pauses a schedule. The ticks that pass during the pause never fire. */
  public void pauseSchedule(String name) {
    var request = PauseScheduleRequest.newBuilder().setName(name).setPaused(true).build();
    brokers.call(ScheduleServiceGrpc.getPauseScheduleMethod(), request);
  }

  /** Resumes a paused schedule. */
  public void resumeSchedule(String name) {
    var request = PauseScheduleRequest.newBuilder().setName(name).setPaused(false).build();
    brokers.call(ScheduleServiceGrpc.getPauseScheduleMethod(), request);
  }

  /**
   * Appends the message of a schedule now, even if it is paused. The call is not retried after an
   * unknown outcome, because that could append the message twice.
   */
  public Position runSchedule(String name) {
    var request = RunScheduleRequest.newBuilder().setName(name).build();
    var response = brokers.callAtMostOnce(ScheduleServiceGrpc.getRunScheduleMethod(), request);
    var where = response.getTopicPartition();
    return new Position(where.getTopic(), where.getPartition(), response.getOffset());
  }

  /** Deletes a schedule, and returns whether it existed. The messages that it has appended stay. */
  public boolean deleteSchedule(String name) {
    var request = DeleteScheduleRequest.newBuilder().setName(name).build();
    return brokers.call(ScheduleServiceGrpc.getDeleteScheduleMethod(), request).getExisted();
  }

  /**
   * Returns a channel for the stubs in mq.v1, with the present broker and credentials. Get a new
   * one for each call.
   */
  public Channel channel() {
    Channel present = new Retry(brokers, Long.MAX_VALUE).choose().calls();
    return ClientInterceptors.intercept(
        present, MetadataUtils.newAttachHeadersInterceptor(brokers.headers()));
  }

  /**
   * Stops all subscriptions gracefully, ends the waits for jobs with an error, waits for
   * unconfirmed messages for up to the timeout, and closes the connections. It throws the first
   * failure of a send that nobody has been told about. It suits a shutdown hook, but a handler must
   * not call it.
   */
  @Override
  public void close() {
    if (sessions.stream().anyMatch(Session::isCalledByHandler)) {
      throw new IllegalStateException(
          "a handler cannot wait for itself; close its Subscription instead");
    }
    sessions.forEach(session -> session.stop(null));
    // Each session logs its own failure.
    sessions.forEach(Session::awaitEnd);

    jobs.close();
    producer.close();
    var giveUp = brokers.timer.schedule(brokers::close, brokers.timeoutMs, TimeUnit.MILLISECONDS);
    try {
      ledger.close();
    } finally {
      giveUp.cancel(false);
      brokers.close();
      unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(exitHook));
    }
  }

  /** Leaves the client open, because the program's own hooks run at the same time. */
  private void awaitSendsAtExit() {
    if (!ledger.awaitSettled(brokers.timeoutMs)) {
      // A logging framework may have been shut down by now.
      System.err.println("mq-client: exiting with unconfirmed messages, which may be lost");
    }
  }

  private static void unlessExiting(Runnable changeHooks) {
    try {
      changeHooks.run();
    } catch (IllegalStateException expected) {
      // The hooks are already running.
    }
  }

  Subscription subscribe(Session<?, ?> session, Runnable awaitOpening) {
    session.start();
    sessions.add(session);
    session.ended.whenComplete((result, error) -> sessions.remove(session));
    try {
      awaitOpening.run();
    } catch (MqException error) {
      session.stop(null);
      throw error;
    }
    return new Subscription(session);
  }

  /** Configures a client. Files have the PEM format. */
  public static final class Builder {
    /** Brokers remember an idempotency key for at least twice as long. */
    private static final Duration TIMEOUT_MAX = Duration.ofMinutes(1);

    /**
     * After 15 minutes a partition may have forgotten a producer, and would store its retry a
     * second time.
     */
    private static final Duration DELIVERY_TIMEOUT_MAX = Duration.ofMinutes(10);

    private final Settings settings = new Settings();

    private Builder() {}

    /**
     * Sets addresses of the form host, host:port or [::1]:port. The default is MQ_BROKERS, or else
     * 127.0.0.1:9650.
     */
    public Builder brokers(String... addresses) {
      settings.brokers = String.join(",", List.of(addresses));
      return this;
    }

    /** Enables TLS, and trusts the certificate authority in MQ_CA, or else those of the JVM. */
    public Builder tls() {
      settings.hasTls = true;
      return this;
    }

    /** Enables TLS, and trusts this certificate authority. */
    public Builder tls(Path caFile) {
      settings.caFile = Objects.requireNonNull(caFile);
      return tls();
    }

    /**
     * Enables TLS, and authenticates with a client certificate (mutual TLS). The key has the PKCS
     * #8 format.
     */
    public Builder clientCertificate(Path certificateFile, Path keyFile) {
      settings.certificateFile = Objects.requireNonNull(certificateFile);
      settings.keyFile = Objects.requireNonNull(keyFile);
      return tls();
    }

    /** Authenticates with a password. */
    public Builder password(String user, String password) {
      settings.user = Objects.requireNonNull(user);
      settings.password = Objects.requireNonNull(password);
      return this;
    }

    /**
     * Authenticates with bearer tokens. The function is called before each request, so it should
     * cache its result. If it throws, the request is retried.
     */
    public Builder token(Callable<String> token) {
      settings.token = Objects.requireNonNull(token);
      return this;
    }

    /**
     * Limits how long a call other than send is retried. The default is 30 seconds, and the maximum
     * a minute.
     */
    public Builder timeout(Duration timeout) {
      settings.timeoutMs =
          Arguments.milliseconds("the timeout", timeout, Arguments.SHORTEST, TIMEOUT_MAX);
      return this;
    }

    /**
     * Limits how long each message of send is retried. The default is 2 minutes, and the maximum
     * 10.
     */
    public Builder deliveryTimeout(Duration timeout) {
      settings.deliveryTimeoutMs =
          Arguments.milliseconds(
              "the delivery timeout", timeout, Arguments.SHORTEST, DELIVERY_TIMEOUT_MAX);
      return this;
    }

    /** Limits the memory of unconfirmed messages. The default is 32 MiB. */
    public Builder bufferBytes(int size) {
      settings.bufferBytes = (int) Arguments.atLeast("bufferBytes", size, 1);
      return this;
    }

    /** Adds a hook around sends. Hooks run in the order in which they were added. */
    public Builder sendHook(SendHook hook) {
      Objects.requireNonNull(hook);
      SendHook earlier = settings.sendHook;
      settings.sendHook =
          earlier == null
              ? hook
              : outgoing -> {
                earlier.beforeSend(outgoing);
                hook.beforeSend(outgoing);
              };
      return this;
    }

    /** Adds a hook around handlers. The hook that was added first is the outermost. */
    public Builder handlerHook(HandlerHook hook) {
      Objects.requireNonNull(hook);
      HandlerHook outer = settings.handlerHook;
      settings.handlerHook =
          outer == null
              ? hook
              : (incoming, handler) -> outer.around(incoming, () -> hook.around(incoming, handler));
      return this;
    }

    /** Returns the client. Connections are opened when they are first needed. */
    public MqClient build() {
      return new MqClient(settings);
    }
  }
}
