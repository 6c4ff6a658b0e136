import io.grpc.*;
import io.grpc.stub.*;
import java.util.*;
import mq.v1.*;

/** Prints the topic hello as a worker on a queue. */
public class Worker {
  // The acks without a result, by correlation id. The next stream repeats them.
  private final NavigableMap<Long, Ack> unconfirmed = new TreeMap<>();
  private long lastId;
  private BlockingClientCall<StreamingPullRequest, StreamingPullResponse> stream;

  public static void main(String[] args) throws Exception {
    Shutdown.install();
    var worker = new Worker();
    try (var brokers = new Brokers(args[0])) {
      brokers.retry(worker::work, () -> Shutdown.isRequested() && worker.unconfirmed.isEmpty());
    }
  }

  void work(Channel channel) throws Exception {
    // With this header, the job in progress stays locked when the broker restarts.
    var headers = new Metadata();
    headers.put(Metadata.Key.of("mq-keep-locks", Metadata.ASCII_STRING_MARSHALLER), "true");
    var queues = QueueServiceGrpc.newBlockingV2Stub(channel);
    stream = queues.withInterceptors(MetadataUtils.newAttachHeadersInterceptor(headers)).streamingPull();

    // One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
    var start = StreamingPullStart.newBuilder().setGroup("workers").addTopics("hello");
    send(StreamingPullRequest.newBuilder().setStart(start.setMaxOutstandingRecords(1).setLockMs(30 * 60_000)));
    repeatAcks();
    for (var response = Shutdown.read(stream); response != null; response = Shutdown.read(stream)) {
      handle(response);
    }

    send(StreamingPullRequest.newBuilder().setStop(StreamingPullStop.newBuilder()));
    var hasStopped = false;
    while (!hasStopped || !unconfirmed.isEmpty()) {
      var response = stream.read();
      handle(response);
      hasStopped |= response.hasStopped();
    }
    stream.halfClose();
    while (stream.hasNext()) {
      stream.read();
    }
  }

  void handle(StreamingPullResponse response) throws InterruptedException {
    if (response.hasAcked()) {
      confirm(response.getAcked());
    }
    for (var delivery : response.getLocked().getDeliveriesList()) {
      acknowledge(Ack.newBuilder().addLockTokens(delivery.getLockToken()).setAction(run(delivery.getRecord())).build());
    }
  }

  AckAction run(mq.v1.Record job) {
    if (Shutdown.isRequested()) {
      return AckAction.ACK_ACTION_RETURN;
    }
    System.out.println(job.getOffset() + " " + job.getValue().toStringUtf8());
    return AckAction.ACK_ACTION_ACCEPT;
  }

  void acknowledge(Ack ack) throws InterruptedException {
    unconfirmed.put(++lastId, ack);
    send(StreamingPullRequest.newBuilder().setAck(StreamingAck.newBuilder().setCorrelationId(lastId).addAcks(ack)));
  }

  void repeatAcks() throws InterruptedException {
    var repeated = List.copyOf(unconfirmed.values());
    unconfirmed.clear();
    for (var ack : repeated) {
      acknowledge(ack);
    }
  }

  void confirm(AckResult result) throws InterruptedException {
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

  void send(StreamingPullRequest.Builder request) throws InterruptedException {
    try {
      stream.write(request.build());
    } catch (StatusException expected) {
      // Reading reports the same error, after the jobs that are still locked for this worker.
    }
  }
}
