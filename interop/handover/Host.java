import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.zookeeper.server.admin.AdminServer.AdminServerException;
import org.apache.zookeeper.server.quorum.QuorumPeer;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig.ConfigException;
import org.apache.zookeeper.server.quorum.QuorumPeerMain;
import org.apache.zookeeper.util.ServiceUtils;

/**
 * Runs one ensemble member after the other in one JVM, which saves the seconds that each JVM takes to start.
 *
 * <p>Reads lines from standard input: {@code start CONFIGURATION-FILE} and {@code stop}. Prints {@code stopped} when the
 * member has ended after a stop, and {@code refused WHY} when it ends for another reason.
 */
public final class Host {
    private Host() {
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Member member = null;
        Thread thread = null;
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            if (line.startsWith("start ")) {
                String file = line.substring("start ".length());
                Member started = new Member();
                ServiceUtils.setSystemExitProcedure(code -> started.ended("it ends with exit code " + code));
                thread = new Thread(() -> started.serve(file), "member");
                thread.start();
                member = started;
            } else {
                member.end(thread);
                System.out.println("stopped");
            }
        }
        System.exit(0);
    }

    /** A member of an ensemble, started as on a command line. */
    private static final class Member extends QuorumPeerMain {
        private volatile boolean isStopped;

        private void serve(String file) {
            try {
                initializeAndRun(new String[] {file});
                ended("it ends without a word");
            } catch (ConfigException | IOException | AdminServerException | RuntimeException error) {
                Throwable cause = error;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                ended(String.valueOf(cause).replace('\n', ' '));
            }
        }

        private void ended(String why) {
            if (!isStopped) {
                System.out.println("refused " + why);
            }
        }

        private void end(Thread thread) throws InterruptedException {
            isStopped = true;
            QuorumPeer peer = quorumPeer;
            if (peer != null) {
                peer.shutdown();
            }
            thread.join();
        }
    }
}
