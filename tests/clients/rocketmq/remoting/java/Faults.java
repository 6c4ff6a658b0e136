import java.io.OutputStream;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.impl.MQClientManager;

/**
 * A workload for fault runs: {@code Faults NAMESRV produce [FIRST_NUMBER]} or {@code Faults NAMESRV
 * consume NAME}. Both run until their input closes, with default timeouts once they are ready.
 *
 * <p>Each event is a line, with MS from the wall clock. KIND is plain, ordered, delayed or
 * transaction, and each kind has its own numbers. DUE_MS is 0 without a delay.
 *
 * <pre>
 * ready MS
 * acked MS KIND NUMBER
 * failed MS KIND NUMBER                   the send failed, but the message may be stored
 * checked MS NUMBER                       a check-back
 * stopped MS                              no more sends will follow
 * got MS KIND NUMBER DUE_MS RETRIES       the listener succeeds
 * refused MS KIND NUMBER DUE_MS RETRIES   the listener fails
 * begin MS QUEUE NUMBER                   orderly handling, in the queue BROKER_NAME:ID
 * end MS QUEUE NUMBER
 * </pre>
 */
final class Faults {
  /** Begins the names of topics and groups. */
  static final String PREFIX = "faults-";

  public static void main(String[] arguments) {
    int status = 0;
    try {
      run(arguments);
    } catch (Exception failure) {
      failure.printStackTrace();
      status = 1;
    }
    // The clients' threads would keep the process alive.
    Runtime.getRuntime().halt(status);
  }

  /** Writes the line in one piece, so that a kill cannot leave half of it. */
  static synchronized void print(String event, Object... fields) {
    var line = new StringBuilder(event + " " + System.currentTimeMillis());
    for (Object field : fields) {
      line.append(' ').append(field);
    }
    System.out.print(line.append('\n'));
    System.out.flush();
  }

  /** A client would choose at random, and could miss the broker that gets the fault. */
  static void beginAtFirst(ClientConfig client, String nameServers) {
    Clients.setAddresses(client, nameServers.split(";")[0]);
    // On a busy machine, loading the classes for the first request can outlast the default.
    client.setMqClientApiTimeout(Clients.TIMEOUT_MS);
  }

  /** Restores the timeout, and adds all name servers. The present one stays until it fails. */
  static void allowAll(ClientConfig client, String nameServers) throws Exception {
    var instance = MQClientManager.getInstance().getOrCreateMQClientInstance(client);
    int defaultMs = new ClientConfig().getMqClientApiTimeout();
    client.setMqClientApiTimeout(defaultMs);
    instance.getClientConfig().setMqClientApiTimeout(defaultMs);
    instance.getMQClientAPIImpl().updateNameServerAddressList(nameServers);

    // The list is shuffled. A client that had chosen the present one from it would try the next.
    var remoting = instance.getMQClientAPIImpl().getRemotingClient();
    int present = remoting.getNameServerAddressList().indexOf(nameServers.split(";")[0]);
    var index = remoting.getClass().getDeclaredField("namesrvIndex");
    index.setAccessible(true);
    ((AtomicInteger) index.get(remoting)).set(present);
  }

  static void awaitEndOfInput() throws Exception {
    System.in.transferTo(OutputStream.nullOutputStream());
  }

  private static void run(String[] arguments) throws Exception {
    String nameServers = arguments[0];
    String role = arguments[1];
    if (role.equals("produce")) {
      long firstNumber = arguments.length > 2 ? Long.parseLong(arguments[2]) : 0;
      new FaultsProducer(nameServers).run(firstNumber);
    } else if (role.equals("consume")) {
      new FaultsConsumer(nameServers, arguments[2]).run();
    } else {
      throw new IllegalArgumentException("the role must be produce or consume, not " + role);
    }
  }
}
