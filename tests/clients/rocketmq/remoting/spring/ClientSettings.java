import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.springframework.beans.factory.config.BeanPostProcessor;

/** Sets what the starter has no properties for, before its clients start. */
class ClientSettings implements BeanPostProcessor {
  /** The default of three seconds is too short for a loaded machine. */
  static final int TIMEOUT_MS = 30_000;

  static void configure(ClientConfig client) {
    client.setClientIP("127.0.0.1");
    client.setMqClientApiTimeout(TIMEOUT_MS);
  }

  @Override
  public Object postProcessBeforeInitialization(Object bean, String name) {
    if (bean instanceof ClientConfig) {
      configure((ClientConfig) bean);
    }
    if (bean instanceof DefaultLitePullConsumer) {
      var consumer = (DefaultLitePullConsumer) bean;
      consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    }
    return bean;
  }
}
