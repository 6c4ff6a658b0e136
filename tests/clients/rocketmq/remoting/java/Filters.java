import java.util.List;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.exception.MQClientException;

/** Filters by tag and by SQL. One queue is read in order, so the last message ends a check. */
final class Filters {
  static List<String> tags(Clients clients, String name) throws Exception {
    return read(clients, name, MessageSelector.byTag("red || blue"));
  }

  static List<String> sql(Clients clients, String name) throws Exception {
    String condition = "TAGS IN ('red', 'green') AND weight BETWEEN 5 AND 20 AND absent IS NULL";
    return read(clients, name, MessageSelector.bySql(condition));
  }

  static String badSql(Clients clients, String name) throws Exception {
    clients.create(name);
    try {
      Inbox.filtered(clients.push(name), name, MessageSelector.bySql("weight >"));
      return "started";
    } catch (MQClientException refusal) {
      return "refused with code " + refusal.getResponseCode();
    }
  }

  private static List<String> read(Clients clients, String name, MessageSelector filter)
      throws Exception {
    var queue = clients.create(name).get(0);
    clients.send(queue, "untagged");
    for (String body : List.of("red-1", "green-5", "blue-10", "green-100", "red-20")) {
      String[] parts = body.split("-");
      var message = Clients.message(name, body);
      message.setTags(parts[0]);
      message.putUserProperty("weight", parts[1]);
      clients.producer.send(message, queue);
    }

    return Inbox.filtered(clients.push(name), name, filter).through("red-20");
  }
}
