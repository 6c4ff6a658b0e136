import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.MessageModel;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.SelectorType;

/** The annotated listeners. Each has a topic and a group that are named after its check. */
final class Listeners {
  private static final String PREFIX = "${checks.prefix}-";

  @RocketMQMessageListener(topic = PREFIX + "big", consumerGroup = PREFIX + "big")
  static class Big extends Inbox {}

  @RocketMQMessageListener(
      topic = PREFIX + "broadcast",
      consumerGroup = PREFIX + "broadcast",
      messageModel = MessageModel.BROADCASTING,
      instanceName = "first")
  static class BroadcastFirst extends Inbox {}

  @RocketMQMessageListener(
      topic = PREFIX + "broadcast",
      consumerGroup = PREFIX + "broadcast",
      messageModel = MessageModel.BROADCASTING,
      instanceName = "second")
  static class BroadcastSecond extends Inbox {}

  @RocketMQMessageListener(topic = PREFIX + "delay", consumerGroup = PREFIX + "delay")
  static class Delay extends Inbox {}

  @RocketMQMessageListener(topic = PREFIX + "fields", consumerGroup = PREFIX + "fields")
  static class Fields extends Inbox {}

  @RocketMQMessageListener(topic = PREFIX + "modes", consumerGroup = PREFIX + "modes")
  static class Modes extends Inbox {}

  @RocketMQMessageListener(
      topic = PREFIX + "orderly",
      consumerGroup = PREFIX + "orderly",
      consumeMode = ConsumeMode.ORDERLY)
  static class Orderly extends Inbox {}

  @RocketMQMessageListener(topic = PREFIX + "retry", consumerGroup = PREFIX + "retry")
  static class Retry extends Inbox {}

  @RocketMQMessageListener(
      topic = PREFIX + "sql",
      consumerGroup = PREFIX + "sql",
      consumeMode = ConsumeMode.ORDERLY,
      selectorType = SelectorType.SQL92,
      selectorExpression = "weight BETWEEN 5 AND 20")
  static class Sql extends Inbox {}

  @RocketMQMessageListener(
      topic = PREFIX + "tags",
      consumerGroup = PREFIX + "tags",
      consumeMode = ConsumeMode.ORDERLY,
      selectorExpression = "red || blue")
  static class Tags extends Inbox {}

  @RocketMQMessageListener(topic = PREFIX + "transactions", consumerGroup = PREFIX + "transactions")
  static class Committed extends Inbox {}
}
