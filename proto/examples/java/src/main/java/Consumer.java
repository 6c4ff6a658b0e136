import mq.client.Message;
import mq.client.MqClient;

/** Prints the topic hello as a member of a consumer group. */
class Consumer {
  public static void main(String[] args) {
    var client = MqClient.builder().build();
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    client.consumer("readers", "hello").start(Consumer::print).await();
  }

  static void print(Message message) {
    System.out.println(message.position().offset() + " " + message.text());
  }
}
