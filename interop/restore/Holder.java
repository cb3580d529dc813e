import java.nio.charset.StandardCharsets;
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;

/**
 * A Curator client that holds a mutex, and takes it again when its session is lost.
 *
 * <p>The argument is the connect string. Prints {@code holds}, {@code lost}, and {@code sees} with each value of the
 * node {@code /value}.
 */
public final class Holder {
    /** Longer than the suite waits, so that only a server's answer can end the session. */
    private static final int SESSION_MS = 300_000;

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], SESSION_MS, 5000, new RetryForever(200));
        Semaphore lost = new Semaphore(0);
        client.getConnectionStateListenable().addListener((ignored, state) -> {
            if (state == ConnectionState.LOST) {
                System.out.println("lost");
                lost.release();
            }
        });
        client.start();
        CuratorCache cache = CuratorCache.build(client, "/value");
        cache.listenable().addListener(
            (type, old, node) -> System.out.println("sees " + new String(node.getData(), StandardCharsets.UTF_8)));
        cache.start();
        while (true) {
            new InterProcessMutex(client, "/locks/curator").acquire();
            System.out.println("holds");
            lost.acquire();
        }
    }
}
