import java.util.List;
import mq.client.Message;
import mq.client.MqClient;
import mq.client.Write;

/** Copies the topic hello to the topic copies, exactly once. */
class Copier {
  public static void main(String[] args) {
    var client = MqClient.builder().build();
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    client.consumer("copiers", "hello").maxRecords(5_000).process(Copier::copy).await();
  }

  /** The results are stored together with the offset of their input, or not at all. */
  static List<Write> copy(List<Message> messages) {
    return messages.stream().map(message -> new Write("copies", message)).toList();
  }
}
