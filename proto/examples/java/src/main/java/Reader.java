import java.time.Duration;
import mq.client.MqClient;
import mq.client.Start;

/** Prints partition 0 of the topic hello, without a group. */
class Reader {
  public static void main(String[] args) {
    try (var client = MqClient.builder().build()) {
      var reader = client.reader("hello", 0, Start.EARLIEST);
      while (true) {
        for (var message : reader.poll(Duration.ofSeconds(10))) {
          System.out.println(message.position().offset() + " " + message.text());
        }
      }
    }
  }
}
