import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * An application of jetcd that never repeats a call. The library's own retries are off.
 *
 * <p>Each argument is a client: NAME=ENDPOINTS. harness/src/bystander.rs describes the output.
 */
public final class Bystander {
  /** Deadline of a call in seconds. It only catches a hang. */
  private static final long PATIENCE = 45;

  public static void main(String[] arguments) {
    ByteSequence key = ByteSequence.from("java", UTF_8);
    Map<String, Supplier<Future<?>>> workers = new TreeMap<>();
    for (String argument : arguments) {
      String[] parts = argument.split("=");
      KV kv = Client.builder().target("ip:///" + parts[1]).retryMaxAttempts(0).build().getKVClient();
      workers.put(parts[0] + "/get", () -> kv.get(key));
      workers.put(parts[0] + "/put", () -> kv.put(key, key));
      workers.put(parts[0] + "/txn", () -> kv.txn().Then(Op.put(key, key, PutOption.DEFAULT)).commit());
    }
    System.out.println("workers " + String.join(" ", workers.keySet()));
    workers.forEach((name, call) -> new Thread(() -> work(name, call)).start());
  }

  private static void work(String name, Supplier<Future<?>> call) {
    while (true) {
      try {
        // Sets the rate of calls.
        Thread.sleep(50);
        call.get().get(PATIENCE, TimeUnit.SECONDS);
        System.out.println("ok " + name);
      } catch (Exception error) {
        System.out.println("failed " + name + " " + error.toString().replace('\n', ' '));
      }
    }
  }
}
