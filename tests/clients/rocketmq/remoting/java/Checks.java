import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * {@code Checks NAMESRV PREFIX [CHECK...]} runs all checks, or the named ones, side by side. Prints
 * what each has observed.
 */
final class Checks {
  private interface Check {
    /** The name is for the check's topic and group. */
    Object run(Clients clients, String name) throws Exception;
  }

  private static Map<String, Check> all() {
    Map<String, Check> checks = new TreeMap<>();
    checks.put("dead-concurrent", Retries::deadConcurrent);
    checks.put("dead-orderly", Retries::deadOrderly);
    checks.put("delay", Delays::notEarly);
    checks.put("filter-bad-sql", Filters::badSql);
    checks.put("filter-sql", Filters::sql);
    checks.put("filter-tags", Filters::tags);
    checks.put("group-broadcast", Groups::broadcast);
    checks.put("group-members", Groups::members);
    checks.put("group-resume", Groups::resume);
    checks.put("group-start", Groups::defaultStart);
    checks.put("namespace", Retries::inNamespace);
    checks.put("pull-assign", Pulls::assignAndSeek);
    checks.put("pull-offsets", Pulls::offsets);
    checks.put("pull-subscribe", Pulls::subscribeAndCommit);
    checks.put("retry-concurrent", Retries::concurrent);
    checks.put("retry-orderly", Retries::orderly);
    checks.put("send-batch", Sends::batch);
    checks.put("send-big", Sends::big);
    checks.put("send-fields", Sends::fields);
    checks.put("send-modes", Sends::modes);
    checks.put("send-selector", Sends::selector);
    checks.put("transaction-groups", Transactions::twoGroups);
    checks.put("transaction-outcomes", Transactions::outcomes);
    return checks;
  }

  public static void main(String[] arguments) {
    int status = 0;
    try {
      run(arguments[0], arguments[1], List.of(arguments).subList(2, arguments.length));
    } catch (Exception failure) {
      failure.printStackTrace();
      status = 1;
    }
    // The clients' threads would keep the process alive.
    Runtime.getRuntime().halt(status);
  }

  private static void run(String nameServers, String prefix, List<String> named) throws Exception {
    var checks = all();
    if (!named.isEmpty()) {
      checks.keySet().retainAll(named);
    }

    var clients = new Clients(nameServers, prefix);
    // Connect once before the threads do: they would wait for each other only for three seconds.
    clients.create(prefix + "-first");

    var threads = Executors.newCachedThreadPool();
    List<Future<String>> lines = new ArrayList<>();
    checks.forEach((title, check) -> {
      String name = prefix + "-" + title;
      lines.add(threads.submit(() -> title + ": " + observe(check, clients, name)));
    });
    for (var line : lines) {
      System.out.println(line.get());
    }
  }

  private static String observe(Check check, Clients clients, String name) {
    try {
      return check.run(clients, name).toString().replace(name, "NAME");
    } catch (Exception failure) {
      failure.printStackTrace();
      return "FAILED " + failure.toString().replace('\n', ' ');
    }
  }
}
