import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

/**
 * Curator clients that share a LeaderLatch and always have writes in flight, until the process is killed.
 *
 * <p>Arguments: the number of clients, then the servers. Every client knows all servers. The output has these lines:
 *
 * <ul>
 *   <li>{@code progress WRITES SERVERS}: every client is connected and has written again, and one holds the latch.
 *       SERVERS has a digit for each client: the index of its server.
 *   <li>{@code suspended CLIENT}
 *   <li>{@code elected CLIENT}: the client has got the latch.
 *   <li>{@code violation TEXT}: something that no fault excuses.
 * </ul>
 */
public final class BusyClients {
    private static final int SESSION_MS = 30_000;
    private static final int WRITES_IN_FLIGHT = 3;
    private static final int POLL_MS = 50;
    private static final List<Client> CLIENTS = new CopyOnWriteArrayList<>();

    public static void main(String[] arguments) throws Exception {
        List<String> servers = List.of(arguments).subList(1, arguments.length);
        int count = Integer.parseInt(arguments[0]);
        for (int number = 0; number < count; number++) {
            CLIENTS.add(new Client(number, servers));
        }
        for (Client client : CLIENTS) {
            client.join();
        }
        CLIENTS.forEach(Client::startWriting);
        while (true) {
            long[] before = CLIENTS.stream().mapToLong(client -> client.writes).toArray();
            String places;
            do {
                Thread.sleep(POLL_MS);
                places = CLIENTS.stream().map(Client::place).collect(Collectors.joining());
            } while (places.contains("-")
                    || IntStream.range(0, count).anyMatch(number -> CLIENTS.get(number).writes == before[number])
                    || CLIENTS.stream().noneMatch(client -> client.latch.hasLeadership()));
            System.out.println("progress " + CLIENTS.stream().mapToLong(client -> client.writes).sum() + " " + places);
        }
    }

    /** A ZooKeeper handle that names its server. */
    private static final class Handle extends ZooKeeper {
        Handle(String servers, int timeoutMs, Watcher watcher) throws IOException {
            super(servers, timeoutMs, watcher);
        }

        String server() {
            InetSocketAddress address = (InetSocketAddress) testableRemoteSocketAddress();
            return address == null ? "" : address.getAddress().getHostAddress() + ":" + address.getPort();
        }
    }

    private static final class Client implements LeaderLatchListener {
        private final int number;
        private final List<String> servers;
        private final String path;
        private final CuratorFramework curator;
        private final LeaderLatch latch;
        private volatile Handle handle;
        private volatile boolean isConnected;
        /** Number of acknowledged writes. */
        private volatile long writes;
        /** The version of the node after the last acknowledged write. */
        private int version;
        /** Number of later writes that ended with a lost connection. Each may have taken effect. */
        private int unknown;

        Client(int number, List<String> servers) {
            this.number = number;
            this.servers = servers;
            path = "/client-" + number;
            curator = CuratorFrameworkFactory.builder().connectString(String.join(",", servers)).ensembleTracker(false)
                    .zookeeperFactory((list, timeoutMs, watcher, readOnly) -> handle = new Handle(list, timeoutMs, watcher))
                    .sessionTimeoutMs(SESSION_MS).retryPolicy(new RetryForever(100)).build();
            curator.getConnectionStateListenable().addListener((ignored, state) -> {
                if (state == ConnectionState.SUSPENDED) {
                    System.out.println("suspended " + number);
                } else if (!state.isConnected()) {
                    violation("is " + state);
                }
                isConnected = state.isConnected();
            });
            latch = new LeaderLatch(curator, "/latch");
            latch.addListener(this);
            curator.start();
        }

        void join() throws Exception {
            curator.blockUntilConnected();
            curator.create().forPath(path);
            latch.start();
        }

        /** Returns the index of the client's server, or a dash. */
        String place() {
            int index = servers.indexOf(handle.server());
            return isConnected && index >= 0 ? String.valueOf(index) : "-";
        }

        synchronized void startWriting() {
            for (int write = 0; write < WRITES_IN_FLIGHT; write++) {
                write();
            }
        }

        /**
         * Writes past Curator's retries, which may repeat and reorder writes themselves. The write has no condition: a
         * version would make a second application fail unseen.
         */
        private void write() {
            byte[] data = String.valueOf(writes).getBytes(StandardCharsets.UTF_8);
            handle.setData(path, data, -1, (code, ignored, context, stat) -> answered(Code.get(code), stat), null);
        }

        /** Only this client writes its node, so a write that is repeated, lost or out of order shows in a version. */
        private synchronized void answered(Code code, Stat stat) {
            if (code == Code.CONNECTIONLOSS) {
                unknown++;
            } else if (code != Code.OK) {
                violation("has a write that failed with " + code);
                return;
            } else {
                if (stat.getVersion() <= version || stat.getVersion() > version + unknown + 1) {
                    violation("wrote version " + stat.getVersion() + " after version " + version + ", with " + unknown
                            + " writes of unknown outcome in between");
                }
                version = stat.getVersion();
                unknown = 0;
                writes++;
            }
            write();
        }

        @Override
        public void isLeader() {
            System.out.println("elected " + number);
            for (Client other : CLIENTS) {
                if (other != this && other.latch.hasLeadership() && latch.hasLeadership()) {
                    violation("holds the latch together with client " + other.number);
                }
            }
        }

        @Override
        public void notLeader() {
            // Curator gives up the latch when it is suspended, which is reported already.
        }

        private void violation(String what) {
            System.out.println("violation client " + number + " " + what);
        }
    }
}
