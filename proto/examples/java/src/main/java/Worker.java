import com.google.protobuf.ByteString;
import io.grpc.*;
import io.grpc.stub.*;
import java.util.*;
import java.util.concurrent.*;
import mq.v1.*;

/** Prints the topic hello as a worker on a queue. */
public class Worker implements StreamObserver<WorkResponse> {
  // The broker keeps the locks of this session, also while the worker reconnects.
  private final String sessionId = UUID.randomUUID().toString();
  private int streamNumber;
  private StreamObserver<WorkRequest> stream;
  private final BlockingQueue<StatusException> streamEnds = new LinkedBlockingQueue<>();
  private boolean hasSentStop;
  private boolean hasStopped;
  private final Deque<Delivery> waiting = new ArrayDeque<>();
  private Delivery running;
  // The acks without a result, by correlation id. The next stream repeats them.
  private final NavigableMap<Long, Ack> unconfirmed = new TreeMap<>();
  private long lastId;

  public static void main(String[] args) throws Exception {
    Shutdown.install();
    var worker = new Worker();
    try (var brokers = new Brokers(args[0])) {
      brokers.retry(worker::work, () -> Shutdown.isRequested() && worker.heldTokens().isEmpty());
    }
  }

  void work(Channel channel) throws Exception {
    open(channel);
    StatusException end;
    while ((end = streamEnds.poll(200, TimeUnit.MILLISECONDS)) == null) {
      stopIfRequested();
    }
    if (!end.getStatus().isOk()) {
      throw end;
    }
  }

  AckAction run(mq.v1.Record job) {
    System.out.println(job.getOffset() + " " + job.getValue().toStringUtf8());
    return AckAction.ACK_ACTION_ACCEPT;
  }

  synchronized void open(Channel channel) {
    var start = WorkStart.newBuilder().setGroup("workers").addTopics("hello").setMaxOutstandingRecords(1);
    start.setSessionId(sessionId).setStreamNumber(++streamNumber).addAllHeldLockTokens(heldTokens());
    stream = QueueServiceGrpc.newStub(channel).work(this);
    hasSentStop = false;
    send(WorkRequest.newBuilder().setStart(start));
    repeatAcks();
  }

  synchronized List<ByteString> heldTokens() {
    var tokens = new ArrayList<ByteString>();
    unconfirmed.values().forEach(ack -> tokens.addAll(ack.getLockTokensList()));
    if (running != null) {
      tokens.add(running.getLockToken());
    }
    return tokens;
  }

  @Override
  public synchronized void onNext(WorkResponse response) {
    switch (response.getEventCase()) {
      case LOCKED -> waiting.addAll(response.getLocked().getDeliveriesList());
      case ACKED -> confirm(response.getAcked());
      case RECLAIM -> returnWaiting();
      case STOPPED -> hasStopped = true;
      default -> {}
    }
    advance();
  }

  @Override
  public synchronized void onError(Throwable error) {
    hasStopped = false;
    waiting.clear(); // the broker takes back the jobs that the next stream does not name
    streamEnds.add(Status.fromThrowable(error).asException(Status.trailersFromThrowable(error)));
  }

  @Override
  public void onCompleted() {
    streamEnds.add(Status.OK.asException());
  }

  synchronized void stopIfRequested() {
    if (Shutdown.isRequested()) {
      if (!hasSentStop) {
        hasSentStop = true;
        send(WorkRequest.newBuilder().setStop(StreamingPullStop.newBuilder()));
      }
      returnWaiting();
    }
  }

  void advance() {
    stopIfRequested();
    if (running != null) {
      return;
    }
    running = waiting.poll();
    if (running != null) {
      // The job runs in another thread, so that the worker can reconnect in the meantime.
      var job = running.getRecord();
      CompletableFuture.supplyAsync(() -> run(job)).whenCompleteAsync(this::finish);
    } else if (hasStopped && unconfirmed.isEmpty()) {
      send(WorkRequest.newBuilder().setClose(WorkClose.newBuilder()));
    }
  }

  synchronized void finish(AckAction action, Throwable failure) {
    if (failure != null) {
      failure.printStackTrace();
      action = AckAction.ACK_ACTION_RELEASE;
    }
    acknowledge(Ack.newBuilder().addLockTokens(running.getLockToken()).setAction(action).build());
    running = null;
    advance();
  }

  void returnWaiting() {
    for (var delivery : waiting) {
      acknowledge(Ack.newBuilder().addLockTokens(delivery.getLockToken()).setAction(AckAction.ACK_ACTION_RETURN).build());
    }
    waiting.clear();
  }

  void acknowledge(Ack ack) {
    unconfirmed.put(++lastId, ack);
    send(WorkRequest.newBuilder().setAck(StreamingAck.newBuilder().setCorrelationId(lastId).addAcks(ack)));
  }

  void repeatAcks() {
    var repeated = List.copyOf(unconfirmed.values());
    unconfirmed.clear();
    for (var ack : repeated) {
      acknowledge(ack);
    }
  }

  void confirm(AckResult result) {
    for (var failure : result.getFailuresList()) {
      var error = failure.getError();
      if (error.getRetriable() || error.getReason() == ErrorReason.ERROR_REASON_OUTCOME_UNKNOWN) {
        repeatAcks();
        return;
      }
      System.err.println("a job may run again: " + error.getMessage());
    }
    unconfirmed.headMap(result.getCorrelationId(), true).clear();
  }

  void send(WorkRequest.Builder request) {
    stream.onNext(request.build()); // a stream that has ended discards the request
  }
}
