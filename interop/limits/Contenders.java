import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.data.Stat;

/**
 * Curator clients, each with its own session, that compete for a mutex until the process is killed.
 *
 * <p>Arguments: the connect string, and a file that contains the path of the mutex and may be replaced at any time.
 * Prints a line for each event: {@code held}, {@code refused}, or {@code violation:} and what happened. The clients
 * share one process, so they can see whether two of them hold the mutex without relying on a clock or on the servers.
 * For a comparison with other processes, a holder appends the zxid of its node to the file {@code turns} beside that
 * file, at the start and at the end of its turn.
 */
public final class Contenders {
    private static final int CLIENTS = 4;
    /** Longer than any outage that the suite accepts, so that no session may be lost. */
    private static final int SESSION_MS = 120_000;
    private static final Map<String, Integer> HOLDERS = new ConcurrentHashMap<>();

    private static final class Mutex extends InterProcessMutex {
        Mutex(CuratorFramework client, String path) {
            super(client, path);
        }

        String node() {
            return getLockPath();
        }
    }

    public static void main(String[] arguments) {
        for (int index = 0; index < CLIENTS; index++) {
            int number = index;
            new Thread(() -> compete(number, arguments[0], Path.of(arguments[1]))).start();
        }
    }

    private static void compete(int number, String servers, Path file) {
        CuratorFramework client = CuratorFrameworkFactory.newClient(servers, SESSION_MS, 5000, new RetryForever(200));
        client.getConnectionStateListenable().addListener((ignored, state) -> {
            if (state == ConnectionState.LOST) {
                violation(number, "has lost its session");
            }
        });
        client.start();
        try {
            while (true) {
                takeTurn(number, client, Files.readString(file), file.resolveSibling("turns"));
            }
        } catch (Exception error) {
            violation(number, "has failed, perhaps to release the mutex: " + error);
            error.printStackTrace();
        }
    }

    private static void takeTurn(int number, CuratorFramework client, String path, Path turns) throws Exception {
        Mutex mutex = new Mutex(client, path);
        try {
            if (!mutex.acquire(10, TimeUnit.SECONDS)) {
                return;
            }
        } catch (KeeperException refusal) {
            System.out.println("refused " + refusal.code());
            Thread.sleep(200);
            return;
        }
        Integer other = HOLDERS.putIfAbsent(path, number);
        if (other != null) {
            violation(number, "holds " + path + " together with client " + other);
        }
        record(number, client, mutex, turns);
        // Some turns last through a whole restore or election.
        Thread.sleep(ThreadLocalRandom.current().nextInt(10) == 0 ? 1500 : 50);
        record(number, client, mutex, turns);
        HOLDERS.remove(path, number);
        mutex.release();
        System.out.println("held");
    }

    private static void record(int number, CuratorFramework client, Mutex mutex, Path turns) throws Exception {
        Stat stat = client.checkExists().forPath(mutex.node());
        if (stat == null) {
            violation(number, "holds the mutex, but its node is gone: " + mutex.node());
            return;
        }
        Files.writeString(turns, stat.getCzxid() + " curator\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    private static void violation(int number, String what) {
        System.out.println("violation: client " + number + " " + what);
    }
}
