import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.List;
import java.util.TreeSet;
import java.util.function.Supplier;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.consumer.store.ReadOffsetType;
import org.apache.rocketmq.client.consumer.store.RemoteBrokerOffsetStore;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;

/** Makes clients with their defaults, except for addresses and for timeouts that load would hit. */
final class Clients {
  /** The body of the message that creates a topic. */
  static final String SEED = "seed";

  static final int TIMEOUT_MS = 30_000;

  final DefaultMQProducer producer;
  private final String nameServers;
  private final DefaultLitePullConsumer routes;

  Clients(String nameServers, String prefix) throws Exception {
    this.nameServers = nameServers;
    producer = producer(prefix + "-producer");
    producer.start();
    routes = litePull(prefix + "-routes");
    routes.start();
  }

  /** Signs requests if the environment has an access key. */
  static RPCHook hook() {
    String key = System.getenv("ACCESS_KEY");
    if (key == null) {
      return null;
    }
    return new AclClientRPCHook(new SessionCredentials(key, System.getenv("SECRET_KEY")));
  }

  static Message message(String topic, String body) {
    return new Message(topic, body.getBytes(StandardCharsets.UTF_8));
  }

  static String body(Message message) {
    return new String(message.getBody(), StandardCharsets.UTF_8);
  }

  /** Without a name server, a client would ask a public host for one. */
  static void setAddresses(ClientConfig client, String nameServers) {
    client.setNamesrvAddr(nameServers);
    client.setClientIP("127.0.0.1");
  }

  <T extends ClientConfig> T configure(T client) {
    setAddresses(client, nameServers);
    client.setMqClientApiTimeout(TIMEOUT_MS);
    if (client instanceof DefaultMQProducer) {
      ((DefaultMQProducer) client).setSendMsgTimeout(TIMEOUT_MS);
    }
    return client;
  }

  DefaultMQProducer producer(String group) {
    return configure(new DefaultMQProducer(group, hook()));
  }

  DefaultMQPushConsumer pushWithDefaultStart(String group) {
    return configure(new DefaultMQPushConsumer(group, hook(), new AllocateMessageQueueAveragely()));
  }

  /** Starts at the first offset, so that it misses no message that is sent while it joins. */
  DefaultMQPushConsumer push(String group) {
    var consumer = pushWithDefaultStart(group);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    return consumer;
  }

  DefaultLitePullConsumer litePull(String group) {
    var consumer = configure(new DefaultLitePullConsumer(group, hook()));
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    return consumer;
  }

  /** Reads a topic in a group of the same name. */
  Inbox consume(String topic) throws Exception {
    queues(topic);
    return Inbox.concurrent(push(topic), topic, message -> true);
  }

  /** Creates a topic by sending the seed to its last queue, and returns its queues. */
  List<MessageQueue> create(String topic) throws Exception {
    awaitProducerRoute(topic);
    producer.send(message(topic, SEED), (all, message, none) -> Collections.max(all), null);
    return queues(topic);
  }

  /**
   * Must precede the shared producer's first send to a topic. A client requests one route at a
   * time, and waits only three seconds for a turn or a socket.
   */
  void awaitProducerRoute(String topic) throws Exception {
    Wait.until(() -> "the producer has no route for " + topic, () -> loadRoute(topic));
  }

  /** Only a send caches a route. Selecting no queue fails it before the message is sent. */
  private synchronized boolean loadRoute(String topic) throws Exception {
    var offered = new TreeSet<MessageQueue>();
    try {
      producer.send(message(topic, SEED), (all, message, none) -> {
        offered.addAll(all);
        return null;
      }, null);
      throw new IllegalStateException("a message was sent without a queue");
    } catch (MQClientException noRouteOrQueue) {
      return !offered.isEmpty();
    }
  }

  /** Waits until the topic has a route. */
  List<MessageQueue> queues(String topic) throws Exception {
    var queues = new TreeSet<MessageQueue>();
    Wait.until(() -> "no route for " + topic, () -> {
      try {
        return queues.addAll(routes.fetchMessageQueues(topic));
      } catch (MQClientException noRoute) {
        return false;
      }
    });
    return List.copyOf(queues);
  }

  void send(MessageQueue queue, String... bodies) throws Exception {
    for (String body : bodies) {
      producer.send(message(queue.getTopic(), body), queue);
    }
  }

  /** Waits until the broker has a group's offset. Commits are one-way, so nothing else tells. */
  void awaitCommit(String group, MessageQueue queue, long offset) throws Exception {
    var instance = MQClientManager.getInstance().getOrCreateMQClientInstance(producer);
    var store = new RemoteBrokerOffsetStore(instance, group);
    Supplier<Long> stored = () -> store.readOffset(queue, ReadOffsetType.READ_FROM_STORE);
    Wait.until(() -> "committed " + stored.get() + " of " + offset, () -> stored.get() == offset);
  }
}
