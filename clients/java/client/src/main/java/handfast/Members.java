package handfast;

import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/**
 * Chooses the server for a new session (P75). The members of a cluster are tried side by side, so that one which hangs
 * delays nobody.
 */
final class Members {
    /** The timeout of each step of a connect. It covers the three seconds for which a follower waits for a leader. */
    private static final long CONNECT_WITHIN = 5_000;
    /** The same for the leader that a follower has named. The client then keeps the relayed session. */
    private static final long LEADER_CONNECT_WITHIN = 1_000;
    /** After the loss of a leader, requests wait this long for the next one. */
    private static final long FAILOVER_WITHIN = 3_000;
    private static final long FAILOVER_PAUSE = 20;
    private static final long MEMBER_PAUSE = 250;

    /** Opens a session with one address. */
    interface Connector {
        Session connect(Address address, long withinMs);
    }

    private final List<Address> listed;
    private final boolean pinned;
    private volatile List<Address> learned = List.of();
    /** The manager ID of the cluster, from the first session. */
    private volatile byte[] cluster;
    private volatile long lostAt = Clock.now() - FAILOVER_WITHIN;

    Members(List<Address> listed, boolean pinned) {
        this.listed = listed;
        this.pinned = pinned;
    }

    boolean isCluster() {
        return listed.size() > 1 || cluster != null;
    }

    void noteLoss() {
        lostAt = Clock.now();
    }

    Session connect(Connector connector, boolean hasKey) {
        Session session = isCluster()
            ? new Race(connector, usable(hasKey)).run() : connector.connect(listed.get(0), CONNECT_WITHIN);
        List<String> members = session.welcome().texts(Wire.Welcome.MEMBERS);
        if (isCluster() || !members.isEmpty()) {
            cluster = session.managerId();
        }
        learned = members.stream().limit(Address.LIST_MAX).map(session.address()::named)
            .filter(each -> each != null && !listed.contains(each)).distinct().toList();
        Address leader = session.welcome().has(Wire.Welcome.LEADER)
            ? session.address().named(session.welcome().text(Wire.Welcome.LEADER)) : null;
        if (leader == null || !usable(hasKey).contains(leader)) {
            return session;
        }
        try {
            Session direct = attempt(connector, leader, LEADER_CONNECT_WITHIN);
            session.close();
            return direct;
        } catch (RequestException unreachable) {
            return session;
        }
    }

    /** A key goes to a learned address only under the pinned authority, or on loopback (S13). */
    private List<Address> usable(boolean hasKey) {
        return Stream.concat(listed.stream(), learned.stream().filter(each -> pinned || each.isLocal() || !hasKey))
            .toList();
    }

    private Session attempt(Connector connector, Address address, long withinMs) {
        Session session;
        try {
            session = connector.connect(address, withinMs);
        } catch (RequestException error) {
            if (error.isRetryable() || listed.contains(address)) {
                throw error;
            }
            // The application did not choose a learned address, so a refusal there must not make it give up.
            throw new UnreachableException(
                "the member at " + address + " cannot be used: " + error.getMessage(), error);
        }
        if (cluster != null && !Arrays.equals(cluster, session.managerId())) {
            session.close();
            throw new UnreachableException(UnreachableException.Kind.OTHER_CLUSTER, "the server at " + address
                + " does not belong to the cluster of this client; if the cluster was replaced, create a new client");
        }
        return session;
    }

    /** A member that waits for a leader comes first, because a retry may then succeed whatever the others say. */
    private static int relevance(RequestException error) {
        if (error instanceof UnreachableException unreachable) {
            return 2 * unreachable.kind().ordinal();
        }
        return error.isRetryable() ? 0 : 3;
    }

    /**
     * One connect to all addresses. It fails once each has failed and the time for a failover has passed. A single
     * server is used only if no other address answers, because it may be a wiped member that was started anew.
     */
    private final class Race {
        private final Connector connector;
        private final List<Address> addresses;
        private final long began = Clock.now();
        private final CompletableFuture<Session> winner = new CompletableFuture<>();
        private final Map<Address, RequestException> failures = new LinkedHashMap<>();
        private Session single;
        private long until = lostAt + FAILOVER_WITHIN;
        private int running;

        Race(Connector connector, List<Address> addresses) {
            this.connector = connector;
            this.addresses = addresses;
            running = addresses.size();
        }

        Session run() {
            addresses.forEach(address -> Server.background("connect", () -> keepTrying(address)));
            Session session = winner.join();
            synchronized (this) {
                if (session == null) {
                    RequestException failure =
                        Collections.max(failures.values(), Comparator.comparingInt(Members::relevance));
                    if (single != null && relevance(failure) == 0) {
                        return single;
                    }
                    close(single);
                    throw failure;
                }
                close(single);
                return session;
            }
        }

        private void keepTrying(Address address) {
            try {
                while (!winner.isDone()) {
                    try {
                        succeeded(attempt(connector, address, CONNECT_WITHIN));
                        return;
                    } catch (RequestException error) {
                        long pause = failed(address, error);
                        if (!error.isRetryable() || Clock.now() >= began + CONNECT_WITHIN) {
                            return;
                        }
                        Clock.pause(pause);
                    }
                }
            } catch (RuntimeException | Error bug) {
                winner.completeExceptionally(bug);
            } finally {
                finished();
            }
        }

        private synchronized void succeeded(Session session) {
            if (cluster != null || session.welcome().has(Wire.Welcome.MEMBERS)) {
                close(winner.complete(session) ? null : session);
                return;
            }
            if (single == null && !winner.isDone()) {
                single = session;
            } else {
                session.close();
            }
            Address address = session.address();
            failed(address, new UnreachableException(address + " is not a member of a cluster", null));
        }

        /** Returns the pause before the next attempt. */
        private synchronized long failed(Address address, RequestException error) {
            failures.put(address, error);
            if (error instanceof UnreachableException down && down.kind() == UnreachableException.Kind.NO_LEADER) {
                until = Math.max(until, began + FAILOVER_WITHIN);
            }
            if (Clock.now() < until) {
                return FAILOVER_PAUSE;
            }
            if (failures.size() == addresses.size()) {
                winner.complete(null);
            }
            return MEMBER_PAUSE;
        }

        private synchronized void finished() {
            running--;
            if (running == 0) {
                winner.complete(null);
            }
        }

        private void close(Session session) {
            if (session != null) {
                session.close();
            }
        }
    }
}
