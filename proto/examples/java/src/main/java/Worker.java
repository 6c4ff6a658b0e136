import java.time.Duration;
import mq.client.Job;
import mq.client.MqClient;

/** Runs the records of the topic hello as jobs, eight at a time. */
class Worker {
  public static void main(String[] args) {
    var client = MqClient.builder().build();
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    var worker = client.worker("workers", "hello").concurrency(8);
    worker.stopTimeout(Duration.ofSeconds(20)).start(Worker::print).await();
  }

  static void print(Job job) {
    System.out.println(job.message().position().offset() + " " + job.message().text());
  }
}
