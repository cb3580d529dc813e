import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.IntStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;

/**
 * Curator clients that wait at one LeaderLatch and write without retries, until the process is killed.
 *
 * <p>Arguments: the number of clients, then the servers, which the clients take in turn. Prints {@code elected} when a
 * client gets the latch, {@code progress} and the number of writes whenever every client has written again, and
 * {@code violation:} for whatever an application would notice.
 */
public final class Latches {
    private static final int SESSION_MS = 30_000;
    private static final int PAUSE_MS = 20;

    public static void main(String[] arguments) throws InterruptedException {
        int count = Integer.parseInt(arguments[0]);
        AtomicLongArray writes = new AtomicLongArray(count);
        for (int index = 0; index < count; index++) {
            int number = index;
            new Thread(() -> work(number, arguments[1 + number % (arguments.length - 1)], writes)).start();
        }
        while (true) {
            long[] before = IntStream.range(0, count).mapToLong(writes::get).toArray();
            while (IntStream.range(0, count).anyMatch(number -> writes.get(number) == before[number])) {
                Thread.sleep(PAUSE_MS);
            }
            System.out.println("progress " + IntStream.range(0, count).mapToLong(writes::get).sum());
        }
    }

    private static void work(int number, String server, AtomicLongArray writes) {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(server).ensembleTracker(false)
                .sessionTimeoutMs(SESSION_MS).retryPolicy(new RetryNTimes(0, 0)).build();
        client.getConnectionStateListenable().addListener((ignored, state) -> {
            if (state != ConnectionState.CONNECTED) {
                violation(number, "of " + server + " is " + state);
            }
        });
        LeaderLatch latch = new LeaderLatch(client, "/latch");
        latch.addListener(new LeaderLatchListener() {
            @Override
            public void isLeader() {
                System.out.println("elected " + number);
            }

            @Override
            public void notLeader() {
                violation(number, "has lost the latch");
            }
        });
        try {
            client.start();
            client.blockUntilConnected();
            latch.start();
            String path = client.create().forPath("/client-" + number);
            // A write that is lost or made twice fails the next one, by its version.
            for (int version = 0; ; version++) {
                client.setData().withVersion(version).forPath(path);
                writes.incrementAndGet(number);
                Thread.sleep(PAUSE_MS);
            }
        } catch (Exception error) {
            violation(number, "of " + server + " has a failed request: " + error);
        }
    }

    private static void violation(int number, String what) {
        System.out.println("violation: client " + number + " " + what);
    }
}
