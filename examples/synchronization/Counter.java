import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryUntilElapsed;

/** Three processes add to one counter. A lock keeps them from overwriting each other, also while a server dies. */
public final class Counter {
    private static final List<String> WORKERS = List.of("ann", "bob", "cat");
    private static final int ROUNDS = 100;
    private static final int TOTAL = WORKERS.size() * ROUNDS;

    public static void main(String[] arguments) throws Exception {
        // Curator repeats requests whose connection broke, on another server and in the same session.
        var retry = new RetryUntilElapsed(30_000, 100);
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(System.getenv("SERVERS"), retry)) {
            client.start();
            if (arguments.length == 0) {
                supervise(client);
            } else {
                work(client, arguments[0]);
            }
        }
    }

    private static void work(CuratorFramework client, String name) throws Exception {
        // Start together, so that the workers compete for the lock.
        new DistributedDoubleBarrier(client, "/start", WORKERS.size()).enter();
        var lock = new InterProcessMutex(client, "/lock");
        for (int round = 0; round < ROUNDS; round++) {
            lock.acquire();
            try {
                int next = read(client) + 1;
                if (next == TOTAL / 2) {
                    System.out.println("killing the leading server while " + name + " holds the lock");
                    ProcessHandle.of(Long.parseLong(System.getenv("LEADER_PID"))).orElseThrow().destroyForcibly();
                }
                client.setData().forPath("/counter", Integer.toString(next).getBytes(UTF_8));
                if (next % 50 == 0) {
                    System.out.println("  " + name + " counts " + next);
                }
            } finally {
                lock.release();
            }
        }
    }

    private static void supervise(CuratorFramework client) throws Exception {
        client.create().forPath("/counter", "0".getBytes(UTF_8));
        System.out.println(WORKERS.size() + " processes each add 1 to /counter, " + ROUNDS + " times");
        List<Process> workers = new ArrayList<>();
        try {
            for (String name : WORKERS) {
                workers.add(new ProcessBuilder("java", "Counter", name).inheritIO().start());
            }
            for (Process worker : workers) {
                if (!worker.waitFor(2, TimeUnit.MINUTES) || worker.exitValue() != 0) {
                    throw new IllegalStateException("a worker did not finish its work");
                }
            }
        } finally {
            workers.forEach(Process::destroy);
        }
        // A server may lag behind the others. The holder of the lock sees all writes of earlier holders.
        new InterProcessMutex(client, "/lock").acquire();
        int sum = read(client);
        if (sum != TOTAL) {
            throw new IllegalStateException("the sum is " + sum + " instead of " + TOTAL);
        }
        System.out.println("the sum is right: " + sum);
    }

    private static int read(CuratorFramework client) throws Exception {
        return Integer.parseInt(new String(client.getData().forPath("/counter"), UTF_8));
    }
}
