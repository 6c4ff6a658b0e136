import java.nio.charset.StandardCharsets;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.springframework.messaging.Message;

/** Decides transactions. A message's body names its outcome; a "late" one awaits a check. */
@RocketMQTransactionListener
class Transactions implements RocketMQLocalTransactionListener {
  private final Set<String> checked = new ConcurrentSkipListSet<>();
  private final Semaphore checks = new Semaphore(0);

  @Override
  public RocketMQLocalTransactionState executeLocalTransaction(Message message, Object argument) {
    String body = body(message);
    return body.startsWith("late") ? RocketMQLocalTransactionState.UNKNOWN : outcome(body);
  }

  @Override
  public RocketMQLocalTransactionState checkLocalTransaction(Message message) {
    String body = body(message);
    // Under load the others may be checked too, before their outcome arrives.
    if (body.startsWith("late") && checked.add(body)) {
      checks.release();
    }
    return outcome(body);
  }

  Set<String> awaitChecks(int count) throws Exception {
    if (!checks.tryAcquire(count, Inbox.WAIT_SECONDS_MAX, TimeUnit.SECONDS)) {
      throw new TimeoutException("checked only " + checked);
    }
    return checked;
  }

  private static String body(Message<?> message) {
    return new String((byte[]) message.getPayload(), StandardCharsets.UTF_8);
  }

  private static RocketMQLocalTransactionState outcome(String body) {
    return body.endsWith("commit")
        ? RocketMQLocalTransactionState.COMMIT
        : RocketMQLocalTransactionState.ROLLBACK;
  }
}
