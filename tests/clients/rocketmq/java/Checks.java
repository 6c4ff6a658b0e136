import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.function.Predicate;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Prints ../expected.txt, by RocketMQ's client for Java with its default TLS. */
class Checks {
  static final ClientServiceProvider CLIENTS = ClientServiceProvider.loadService();
  static final FilterExpression ALL = FilterExpression.SUB_ALL;
  static final ClientConfiguration CONFIG = ClientConfiguration.newBuilder()
      .setEndpoints(System.getenv("ROCKETMQ"))
      .setRequestTimeout(Duration.ofSeconds(20))
      .setCredentialProvider(
          new StaticSessionCredentialsProvider(System.getenv("KEY"), System.getenv("SECRET")))
      .build();

  public static void main(String[] arguments) {
    var threads = Executors.newCachedThreadPool();
    var lines = List.of(
        threads.submit(() -> "fields: " + fields("java-fields")),
        threads.submit(() -> "filters: " + filters("java-filters")),
        threads.submit(() -> "order: " + order("java-order")),
        threads.submit(() -> "dead: " + dead("java-dead")),
        threads.submit(() -> "recall: " + recall("java-recall")),
        threads.submit(() -> "transactions: " + transactions("java-transactions")));
    for (var line : lines) {
      try {
        System.out.println(line.get());
      } catch (Exception failure) {
        failure.printStackTrace();
      }
    }
    Runtime.getRuntime().halt(0);
  }

  static String fields(String topic) throws Exception {
    var sent = message(topic, "hello").setTag("air").setKeys("k1").addProperty("weight", "5");
    var id = producer(topic).send(sent.build()).getMessageId();
    var got = receive(topic, topic, 1, ALL).get(0);
    return String.format("%s %s {weight=%s} attempt %d, %s id",
        got.getTag().get(), got.getKeys(), got.getProperties().get("weight"),
        got.getDeliveryAttempt(), got.getMessageId().equals(id) ? "the same" : "another");
  }

  static String filters(String topic) throws Exception {
    var sender = producer(topic);
    for (var line : List.of("a air 5", "b sea 900", "c rail 70")) {
      var word = line.split(" ");
      sender.send(message(topic, word[0]).setTag(word[1]).addProperty("weight", word[2]).build());
    }
    var sql = new FilterExpression("weight > 50 AND TAGS <> 'rail'", FilterExpressionType.SQL92);
    var byTag = receive(topic, topic, 2, new FilterExpression("air || rail"));
    return texts(byTag) + " " + texts(receive(topic, topic + "-2", 1, sql));
  }

  static String order(String topic) throws Exception {
    var sender = producer(topic);
    for (var text : List.of("a0", "b0", "a1", "b1", "a2", "b2")) {
      sender.send(message(topic, text).setMessageGroup(text.substring(0, 1)).build());
    }
    var seen = new CopyOnWriteArrayList<String>();
    pushConsumer(topic, got -> seen.add(text(got))
        && (!text(got).equals("a1") || Collections.frequency(seen, "a1") > 1));
    for (int look = 0; look < 900 && seen.size() < 7; look++) {
      Thread.sleep(100);
    }
    return seen.stream().filter(text -> text.startsWith("a")).toList() + " "
        + seen.stream().filter(text -> text.startsWith("b")).toList();
  }

  static String dead(String topic) throws Exception {
    var attempts = new CopyOnWriteArrayList<Integer>();
    producer(topic).send(message(topic, "poison").build());
    pushConsumer(topic, got -> !attempts.add(got.getDeliveryAttempt()));
    return texts(receive("%DLQ%" + topic, topic + "-2", 1, ALL)) + " after attempts " + attempts;
  }

  static String recall(String topic) throws Exception {
    var sender = producer(topic);
    long due = System.currentTimeMillis() + 8_000;
    var receipt = sender.send(message(topic, "recalled").setDeliveryTimestamp(due).build());
    sender.recallMessage(topic, receipt.getRecallHandle());
    sender.send(message(topic, "kept").setDeliveryTimestamp(due).build());
    return texts(receive(topic, topic, 1, ALL));
  }

  static String transactions(String topic) throws Exception {
    var sender = producer(topic);
    for (var text : List.of("abandoned", "forgotten", "rolled back", "committed")) {
      var transaction = sender.beginTransaction();
      sender.send(message(topic, text).build(), transaction);
      if (text.equals("committed")) {
        transaction.commit();
      } else if (text.equals("rolled back")) {
        transaction.rollback();
      }
    }
    return texts(receive(topic, topic, 2, ALL));
  }

  static MessageBuilder message(String topic, String text) {
    return CLIENTS.newMessageBuilder().setTopic(topic).setBody(text.getBytes(UTF_8));
  }

  static String text(MessageView message) {
    return UTF_8.decode(message.getBody()).toString();
  }

  static String texts(List<MessageView> messages) {
    return messages.stream().map(Checks::text).distinct().sorted().toList().toString();
  }

  static Producer producer(String topic) throws Exception {
    return CLIENTS.newProducerBuilder().setClientConfiguration(CONFIG).setTopics(topic)
        .setTransactionChecker(half -> text(half).matches("committed|forgotten")
            ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK)
        .build();
  }

  static void pushConsumer(String topic, Predicate<MessageView> works) throws Exception {
    CLIENTS.newPushConsumerBuilder().setClientConfiguration(CONFIG).setConsumerGroup(topic)
        .setSubscriptionExpressions(Map.of(topic, ALL))
        .setMessageListener(got -> works.test(got) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE)
        .build();
  }

  /** Acknowledges so many messages, and any that come within a further poll. */
  static List<MessageView> receive(String topic, String group, int count, FilterExpression filter)
      throws Exception {
    var consumer = CLIENTS.newSimpleConsumerBuilder().setClientConfiguration(CONFIG)
        .setConsumerGroup(group).setSubscriptionExpressions(Map.of(topic, filter))
        .setAwaitDuration(Duration.ofSeconds(5)).build();
    var got = new ArrayList<MessageView>();
    for (int poll = 0; poll < 20; poll++) {
      var batch = consumer.receive(16, Duration.ofSeconds(30));
      if (batch.isEmpty() && got.size() >= count) {
        break;
      }
      for (var received : batch) {
        consumer.ack(received);
      }
      got.addAll(batch);
    }
    return got;
  }
}
