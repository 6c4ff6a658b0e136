import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.core.Message;
import org.springframework.amqp.core.MessageListener;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.amqp.rabbit.listener.adapter.MessageListenerAdapter;
import org.springframework.amqp.rabbit.listener.adapter.ReplyingMessageListener;
import org.springframework.amqp.rabbit.transaction.RabbitTransactionManager;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Spring Boot's RabbitMQ starter against the broker at HOST:PORT. Prints a line for each check, and
 * exits with 1 if one fails. Each check has its own connection and queues.
 */
public final class SpringChecks implements AutoCloseable {
  private static final long WAIT_MS = 30_000;
  private static final long CHECK_MAX_MS = 90_000;

  private final CachingConnectionFactory connections = new CachingConnectionFactory();
  private final RabbitAdmin admin = new RabbitAdmin(connections);
  private final RabbitTemplate template = new RabbitTemplate(connections);
  private final List<String> queues = new ArrayList<>();
  private final List<SimpleMessageListenerContainer> containers = new ArrayList<>();

  private interface Check {
    void run(SpringChecks checks) throws Exception;
  }

  /** An application that leaves its connection, template and listener to auto-configuration. */
  @EnableAutoConfiguration
  static class Application {
    @Bean
    static Queue requests() {
      return durableQueue().quorum().build();
    }

    @RabbitListener(queues = "#{requests.name}")
    String answer(String request) {
      return request + " is done";
    }
  }

  private SpringChecks(String address) {
    connections.setAddresses(address);
    template.setReceiveTimeout(WAIT_MS);
    template.setReplyTimeout(WAIT_MS);
  }

  /** Runs all checks against the address in the first argument. */
  public static void main(String[] arguments) throws InterruptedException {
    String address = arguments[0];
    List<Boolean> results =
        List.of(
            passes(address, "a Boot application answers", checks -> checks.application(address)),
            passes(address, "a transaction commits or rolls back", SpringChecks::transactions),
            passes(address, "a transacted listener rolls back", SpringChecks::transactedListener),
            passes(address, "a call is answered by direct reply-to", SpringChecks::directReplyTo),
            passes(address, "confirms and returns come", SpringChecks::confirmsAndReturns),
            passes(address, "a listener's failure is a dead letter", SpringChecks::deadLetters));
    System.exit(results.contains(false) ? 1 : 0);
  }

  private static boolean passes(String address, String name, Check check)
      throws InterruptedException {
    FutureTask<Void> task =
        new FutureTask<>(
            () -> {
              try (SpringChecks checks = new SpringChecks(address)) {
                check.run(checks);
              }
              return null;
            });
    new Thread(task).start();
    try {
      task.get(CHECK_MAX_MS, TimeUnit.MILLISECONDS);
      System.out.println("ok     " + name);
      return true;
    } catch (ExecutionException | TimeoutException failure) {
      System.out.println("FAILED " + name);
      failure.printStackTrace(System.out);
      return false;
    }
  }

  private void application(String address) {
    String[] settings = {
      "--spring.rabbitmq.addresses=" + address,
      "--spring.rabbitmq.template.reply-timeout=" + WAIT_MS,
      "--spring.main.banner-mode=off"
    };
    try (ConfigurableApplicationContext boot = SpringApplication.run(Application.class, settings)) {
      String queue = boot.getBean(Queue.class).getName();
      queues.add(queue);
      RabbitTemplate configured = boot.getBean(RabbitTemplate.class);
      expect(configured.convertSendAndReceive(queue, "order"), "order is done");
    }
  }

  private void transactions() {
    String queue = declare(durableQueue());
    template.setChannelTransacted(true);
    TransactionTemplate transaction =
        new TransactionTemplate(new RabbitTransactionManager(connections));
    transaction.executeWithoutResult(
        status -> {
          template.convertAndSend(queue, "rolled back");
          status.setRollbackOnly();
        });
    transaction.executeWithoutResult(
        status -> {
          template.convertAndSend(queue, "first");
          template.convertAndSend(queue, "second");
        });
    expect(template.receiveAndConvert(queue), "first");
    expect(template.receiveAndConvert(queue), "second");
    expectEmpty(queue);
  }

  /** What the listener has sent before it fails is never seen, and its message comes again. */
  private void transactedListener() {
    String input = declare(durableQueue());
    String output = declare(durableQueue());
    template.setChannelTransacted(true);
    listen(
        input,
        true,
        message -> {
          boolean isRedelivered = message.getMessageProperties().isRedelivered();
          template.convertAndSend(output, isRedelivered ? "second attempt" : "first attempt");
          if (!isRedelivered) {
            throw new IllegalStateException("on purpose");
          }
        });
    template.convertAndSend(input, "order");
    expect(template.receiveAndConvert(output), "second attempt");
    containers.forEach(SimpleMessageListenerContainer::stop);
    expectEmpty(input);
    expectEmpty(output);
  }

  private void directReplyTo() {
    String queue = declare(durableQueue());
    List<String> replyAddresses = new ArrayList<>();
    ReplyingMessageListener<String, String> server = String::toUpperCase;
    SimpleMessageListenerContainer container = container(queue, new MessageListenerAdapter(server));
    container.setAfterReceivePostProcessors(
        message -> {
          replyAddresses.add(message.getMessageProperties().getReplyTo());
          return message;
        });
    container.start();
    for (int call = 0; call < 20; call++) {
      expect(template.convertSendAndReceive(queue, "call " + call), "CALL " + call);
    }
    container.stop();
    // Spring falls back to temporary queues without a word if it finds no direct reply-to.
    expect(replyAddresses.get(0).startsWith("amq.rabbitmq.reply-to."), true);
  }

  private void confirmsAndReturns() throws Exception {
    connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
    connections.setPublisherReturns(true);
    template.setMandatory(true);
    String queue =
        declare(durableQueue().maxLength(1).overflow(QueueBuilder.Overflow.rejectPublish));
    expect(publish(queue), "ack");
    expect(publish(queue), "nack");
    expect(publish(queue + ".missing"), "ack, returned with 312");
  }

  private String publish(String key) throws Exception {
    CorrelationData sent = new CorrelationData();
    template.convertAndSend("", key, "order", sent);
    String confirm = sent.getFuture().get(WAIT_MS, TimeUnit.MILLISECONDS).ack() ? "ack" : "nack";
    return sent.getReturned() == null
        ? confirm
        : confirm + ", returned with " + sent.getReturned().getReplyCode();
  }

  private void deadLetters() {
    String dead = declare(durableQueue());
    String done = declare(durableQueue());
    String queue =
        declare(durableQueue().quorum().deadLetterExchange("").deadLetterRoutingKey(dead));
    listen(
        queue,
        false,
        message -> {
          if (text(message).equals("poison")) {
            throw new AmqpRejectAndDontRequeueException("on purpose");
          }
          template.convertAndSend(done, text(message));
        });
    List.of("before", "poison", "after").forEach(body -> template.convertAndSend(queue, body));
    expect(template.receiveAndConvert(done), "before");
    expect(template.receiveAndConvert(done), "after");
    Message letter = Objects.requireNonNull(template.receive(dead), "no dead letter has come");
    Map<String, ?> death = letter.getMessageProperties().getXDeathHeader().get(0);
    expect(
        List.of(text(letter), death.get("queue"), death.get("reason"), death.get("count")),
        List.of("poison", queue, "rejected", 1L));
  }

  private static QueueBuilder durableQueue() {
    return QueueBuilder.durable("spring-" + UUID.randomUUID());
  }

  private String declare(QueueBuilder queue) {
    String name = admin.declareQueue(queue.build());
    queues.add(name);
    return name;
  }

  private SimpleMessageListenerContainer container(String queue, MessageListener listener) {
    SimpleMessageListenerContainer container = new SimpleMessageListenerContainer(connections);
    container.setQueueNames(queue);
    container.setMessageListener(listener);
    // Spring's own handler prints a stack trace for each failure that a check causes on purpose.
    container.setErrorHandler(failure -> {});
    containers.add(container);
    return container;
  }

  private void listen(String queue, boolean isTransacted, MessageListener listener) {
    SimpleMessageListenerContainer container = container(queue, listener);
    container.setChannelTransacted(isTransacted);
    container.start();
  }

  private void expectEmpty(String queue) {
    expect(template.execute(channel -> channel.basicGet(queue, true)), null);
  }

  private static String text(Message message) {
    return new String(message.getBody());
  }

  private static void expect(Object actual, Object expected) {
    if (!Objects.equals(actual, expected)) {
      throw new AssertionError("expected " + expected + ", got " + actual);
    }
  }

  @Override
  public void close() {
    containers.forEach(SimpleMessageListenerContainer::stop);
    queues.forEach(admin::deleteQueue);
    connections.destroy();
  }
}
