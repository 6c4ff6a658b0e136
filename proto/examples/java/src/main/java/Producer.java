import mq.client.Message;
import mq.client.MqClient;

/** Appends a record to the topic hello. */
class Producer {
  public static void main(String[] args) {
    try (var client = MqClient.builder().build()) {
      var message = Message.builder().key("greeting").value("from Java").build();
      System.out.println("stored at offset " + client.send("hello", message).join().offset());
    }
  }
}
