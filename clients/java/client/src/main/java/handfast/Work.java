package handfast;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * The state of a transaction, or of one association with an XA branch. It begins with its first call. If that is a
 * receive, the transaction exists only if there is a message.
 *
 * <p>Concurrent calls take turns, and so does the end. The {@code remote} of a call is the resource name of another
 * queue manager, or null for the client's own server.
 */
final class Work {
    /** Waits end this long before the transaction does, whose timeout would count against its messages. */
    private static final long WAIT_MARGIN = 2_000;
    /** The most messages that travel with the commit. */
    private static final int LAST_SENDS_MAX = 1_000;
    /** A transaction that has been behind its predecessor for longer may have been recalled (C8). */
    private static final long AHEAD_MS_MAX = 250;
    private static final long BRANCH_TIMEOUT_MAX = 24 * 60 * 60 * 1_000L;

    /** Gives the connection of a join. */
    interface Lender {
        Connection lend() throws SQLException;
    }

    /** A session, and the {@code Transaction} by which its requests belong to this work. */
    record Target(Session session, Encoder name) { }

    /** The first call that went wrong. After it the transaction can only be rolled back. */
    private record Fault(String call, Throwable error) { }

    private final Server server;
    private final long timeoutMs;
    private final Supplier<Session> takeSession;
    private final Consumer<Session> returnSession;
    private final Tracing tracing;
    /** It is fair, so that a thread that receives in a loop lets other calls in. */
    private final ReentrantLock turn = new ReentrantLock(true);
    private final Map<String, DatabaseBranch> databases = new LinkedHashMap<>();
    private final Map<String, RemoteBranch> remotes = new ConcurrentHashMap<>();
    /** The most messages that one receive has returned, by queue. */
    private final Map<String, Integer> batchSizes = new HashMap<>();
    private final List<Encoder> lastSends = new ArrayList<>();
    private final SendRows sendRows = new SendRows();
    private final Unjoined unjoined = new Unjoined();
    /** The predecessors from {@link #commitAndBegin}. */
    private PendingOutcomes earlier = new PendingOutcomes();
    private long lastSendsBytes;
    private boolean expectsSavepoints = true;
    /** These count for {@link #markSends}. A transfer is a request that gives messages to the server. */
    private long receives;
    private long sendsWithoutRow;
    private long transfers;
    private long receivedBytes;
    private boolean hasCiphertext;
    private boolean shared;
    private volatile Session session;
    private volatile String id;
    private volatile boolean isHeld;
    private Encoder name;
    /** The number of this dependent, or 0 for the owner. */
    private long dependent;
    private long deadline;
    private Fault fault;
    /** The refusal of a resource, which no message has caused. */
    private HandfastException refusedResource;
    /** Null unless {@code within} has enlisted. */
    private volatile Within within;
    private boolean isOpened;
    /** The end, which begins with the prepare of {@code within}. */
    private Ending steps;
    /** The exception of the latest call, here or on a joined connection. It has probably ended the work. */
    private volatile Throwable lastFailure;
    private volatile boolean ending;
    private boolean over;
    /** The next transaction of a chain has taken over the session. */
    private boolean hasSuccessor;

    Work(Server server, long timeoutMs) {
        this(server, timeoutMs, server::session, server::keep);
    }

    Work(Server server, long timeoutMs, Supplier<Session> takeSession, Consumer<Session> returnSession) {
        this.server = server;
        this.timeoutMs = timeoutMs == 0 ? Handfast.TIMEOUT.toMillis() : timeoutMs;
        this.takeSession = takeSession;
        this.returnSession = returnSession;
        tracing = Tracing.of(server, this::id);
    }

    String id() {
        return id;
    }

    boolean isHeld() {
        return isHeld;
    }

    boolean isLost() {
        Outcome found = id == null ? Outcome.UNDECIDED : Outcome.ask(server, id, 0);
        return found.state() == Outcome.State.ROLLED_BACK || found.state() == Outcome.State.FORGOTTEN
            || "aborting".equals(found.reason());
    }

    Backoff.Ending ending() {
        return steps == null ? Backoff.Ending.OUTAGE : steps.forBackoff();
    }

    Tracing tracing() {
        return tracing;
    }

    List<Received> receive(String remote, String queue, int max, ReceiveOptions options) {
        return inTurn(() -> {
            Target target = remote == null ? new Target(enter(), name) : begin(remote);
            BooleanSupplier wanted = () -> !ending && !options.isStopped();
            List<Received> batch = List.of();
            if (wanted.getAsBoolean() && !Thread.currentThread().isInterrupted()) {
                int count = Math.min(max, server.batchLimits().of(queue));
                long waitMs = target.name == null ? options.waitMs : Math.min(options.waitMs, left());
                Supplier<List<Received>> wait = () -> request(target, queue, count, options, waitMs, wanted);
                batch = mustSucceed("a receive",
                    () -> options.stop == null ? wait.get() : options.stop.waking(target.session, wait));
            }
            if (batch.isEmpty()) {
                earlier.awaitAll();
            }
            checkNotEnding("receive");
            if (batch.isEmpty() && Thread.currentThread().isInterrupted()) {
                throw new WaitInterruptedException();
            }
            if (!batch.isEmpty()) {
                noteReceive();
            }
            return batch;
        });
    }

    private List<Received> request(
            Target target, String queue, int count, ReceiveOptions options, long waitMs, BooleanSupplier wanted) {
        boolean many = count > 1 || options.key != null || options.selector != null;
        boolean holds = options.handlerTimeoutMs > 0;
        long limitMs = holds ? options.handlerTimeoutMs : timeoutMs;
        Encoder begin = target.name != null ? null
            : new Encoder().number(Wire.Begin.TIMEOUT_MS, limitMs).flag(Wire.Begin.HOLD, holds);
        Encoder request = many
            ? new Encoder().message(Wire.ReceiveMany.TRANSACTION, target.name)
                .text(Wire.ReceiveMany.QUEUE, queue).number(Wire.ReceiveMany.MAX, count)
                .bytes(Wire.ReceiveMany.ORDER_KEY, options.key).number(Wire.ReceiveMany.WAIT_MS, waitMs)
                .message(Wire.ReceiveMany.BEGIN, begin).text(Wire.ReceiveMany.SELECTOR, options.selector)
            : new Encoder().message(Wire.Receive.TRANSACTION, target.name).text(Wire.Receive.QUEUE, queue)
                .number(Wire.Receive.WAIT_MS, waitMs).message(Wire.Receive.BEGIN, begin);
        earlier.reportAhead();
        Fields answer = target.session.receiveWhile(many ? Ask.RECEIVE_MANY : Ask.RECEIVE, request, wanted);
        return take(target.session, queue, answer, limitMs);
    }

    Received receiveAt(String remote, Encoder request) {
        return inTurn(() -> {
            Target target = begin(remote);
            Fields answer = mayBeRefused("a receive",
                () -> target.session.ask(Ask.RECEIVE_AT, request.message(Wire.ReceiveAt.TRANSACTION, target.name)));
            Received message = mustSucceed("a receive",
                () -> take(target.session, answer.text(Wire.Received.QUEUE), answer, timeoutMs)).get(0);
            checkNotEnding("receive");
            noteReceive();
            return message;
        });
    }

    /** Follows a receive whose message the calling thread is about to work on. An XA branch cannot join a database. */
    void noteReceive() {
        if (id != null) {
            unjoined.noteReceive();
        }
    }

    /** Reads the response to a receive. */
    private List<Received> take(Session from, String queue, Fields answer, long limitMs) {
        if (answer.is(Wire.Reply.NO_MESSAGE)) {
            return List.of();
        }
        boolean many = answer.is(Wire.Reply.RECEIVED_MANY) || answer.is(Wire.ReceivedAhead.TRANSACTIONS);
        if (name == null) {
            Fields begun = answer.message(many ? Wire.ReceivedMany.BEGUN : Wire.Received.BEGUN);
            begun(begun.text(Wire.Begun.GTRID), limitMs);
            isHeld = begun.flag(Wire.Begun.HELD);
        }
        List<Received> batch = new ArrayList<>();
        for (Fields each : many ? answer.messages(Wire.ReceivedMany.MESSAGES) : List.of(answer)) {
            Received message = Received.read(from, each);
            receivedBytes += message.body().length;
            receives++;
            hasCiphertext |= !Received.valuesOf(message.allHeaders(), Encryption.HEADER).isEmpty();
            batch.add(message);
        }
        batchSizes.merge(queue, batch.size(), Math::max);
        return batch;
    }

    /** A commit during a receive would remove messages before the caller has worked on them. */
    private void checkNotEnding(String call) {
        if (ending) {
            throw fail("a " + call, new IllegalStateException("the transaction was ended during this " + call));
        }
    }

    Sent send(String remote, Outgoing outgoing, String once, boolean survivesRefusal) {
        return inTurn(() -> {
            Target target = begin(remote);
            int row = mustSucceed("a send", this::beginTransfer);
            outgoing.giveUpAt(waitsEnd());
            Supplier<Encoder> head =
                () -> new Encoder().message(Wire.Send.TRANSACTION, target.name).text(Wire.Send.ONCE, once);
            Supplier<Sent> send = () -> outgoing.send(target.session, head, row, () -> !ending);
            Sent sent = survivesRefusal ? mayBeRefused("a send", send) : mustSucceed("a send", send);
            if (sent == null) {
                checkNotEnding("send");
                throw fail("a send", new WaitInterruptedException());
            }
            return sent;
        });
    }

    void sendWithCommit(List<Copies> copies) {
        inTurn(() -> {
            begin(null);
            return mustSucceed("a send", () -> {
                lastSends.addAll(Bodies.stage(session, copies, writeRow()));
                lastSendsBytes += copies.stream().mapToLong(Copies::storedBytes).sum();
                // The transaction has to own a staged body, however its commit ends.
                if (lastSendsBytes > Bodies.PART_BYTES || lastSends.size() >= LAST_SENDS_MAX) {
                    flush();
                }
                return null;
            });
        });
    }

    /** Precedes a send that goes to the server now, in its turn. Returns the number of its row. */
    int beginTransfer() {
        transfers++;
        return writeRow();
    }

    private int writeRow() {
        int row = !expectsSavepoints || dependent != 0 ? 0 : sendRows.write(
            Stream.<SendRows.Database>concat(databases.values().stream(), Stream.ofNullable(within)).toList(),
            this::rowFailed);
        sendsWithoutRow += row == 0 ? 1 : 0;
        return row;
    }

    private RolledBackException rowFailed(SendRows.Database database, Exception error) {
        // The row's statement violates a constraint where the marker row is missing (P129).
        if (database == within && DatabaseErrors.violatesConstraint(error)) {
            return steps().rejectWithoutMarker();
        }
        String failure = "a send could not write its row at " + database.enlisted().name();
        Ruling ruling = Ruling.ask(session, new DatabaseErrors(List.of(database.enlisted()), hasCiphertext)
            .verdict(failure, error, Wire.DatabaseErrorStep.WORK));
        // MySQL's driver refuses every statement during a streaming result.
        String remedy = String.valueOf(error.getMessage()).startsWith("Streaming") ? "; read the rows first" : "";
        return new RolledBackException(ruling.explain(failure + ": " + error.getMessage() + remedy), id,
            ruling != Ruling.UNKNOWN && ruling.isRetryable(), error);
    }

    void expectNoSavepoints() {
        inTurn(() -> expectsSavepoints = false);
    }

    void flushNow() {
        inTurn(() -> {
            enter();
            return mustSucceed("a send", () -> {
                if (!lastSends.isEmpty()) {
                    flush();
                }
                return null;
            });
        });
    }

    BooleanSupplier markSends() {
        return inTurn(() -> {
            int kept = lastSends.size();
            long keptBytes = lastSendsBytes;
            long receivesBefore = receives;
            long withoutRowBefore = sendsWithoutRow;
            long transfersBefore = transfers;
            return () -> inTurn(() -> {
                if (receives != receivesBefore || steps != null) {
                    return false;
                }
                if (sendsWithoutRow == withoutRowBefore) {
                    return true;
                }
                if (transfers != transfersBefore || kept > lastSends.size()) {
                    return false;
                }
                lastSends.subList(kept, lastSends.size()).clear();
                lastSendsBytes = keptBytes;
                return true;
            });
        });
    }

    private void flush() {
        transfers++;
        session.ask(
            Ask.SEND, new Encoder().message(Wire.Send.TRANSACTION, name).messages(Wire.Send.MESSAGES, lastSends));
        lastSends.clear();
        lastSendsBytes = 0;
    }

    /** Sends a request whose refusal would lose a message, with the transaction in the field {@code transaction}. */
    Fields ask(String remote, String call, Ask ask, Field.Message transaction, Function<Session, Encoder> request) {
        return inTurn(() -> {
            Target target = begin(remote);
            return mustSucceed(call,
                () -> target.session.ask(ask, request.apply(target.session).message(transaction, target.name)));
        });
    }

    void cancel(String remote, Encoder request) {
        refusable(remote, "a cancel", target ->
            target.session.ask(Ask.CANCEL_MESSAGE, request.message(Wire.CancelMessage.TRANSACTION, target.name)));
    }

    /** {@code isolation} is null for the connection's own level. */
    Connection join(String resource, Lender lender, boolean borrowed, Isolation isolation) {
        return refusable(null, "joining " + resource, target -> {
            if (databases.containsKey(resource)) {
                throw JoinException.misuse(resource + " has joined the transaction already");
            }
            Enlisted enlisted = enlistAtCoordinator(resource, Wire.EnlistMarker.JOINED, 0);
            DatabaseBranch branch;
            try {
                branch = new DatabaseBranch(enlisted, lender, borrowed, isolation);
            } catch (JoinException refusal) {
                throw refusal;
            } catch (SQLException | RuntimeException error) {
                throw cannotOpen(enlisted, resource + " cannot be used", error);
            }
            databases.put(resource, branch);
            unjoined.noteJoin(resource, sql -> {
                try (Statement statement = branch.connection.createStatement()) {
                    statement.execute(sql);
                }
            });
            return JoinedConnection.wrap(branch, failure -> lastFailure = failure,
                refusal -> failJoined(resource, refusal));
        });
    }

    private JoinException cannotOpen(Enlisted enlisted, String failure, Exception error) {
        Verdict verdict =
            new DatabaseErrors(List.of(enlisted), false).verdict(failure, error, Wire.DatabaseErrorStep.OPEN);
        Ruling ruling = Ruling.ask(session, verdict);
        return new JoinException(
            ruling.explain(verdict.reason()), !verdict.facts().isEmpty() && ruling.isRetryable(), error);
    }

    /** The program has tried to undo its rows, so they must not commit. A failed statement keeps the blame. */
    private void failJoined(String resource, SQLException refusal) {
        Throwable cause = lastFailure;
        turn.lock();
        fail("the work at " + resource, cause == null ? refusal : cause);
        turn.unlock();
    }

    String enlist(String resource) {
        return refusable(null, "enlisting " + resource, target -> {
            Enlisted enlisted = enlistAtCoordinator(resource, Wire.EnlistMarker.LAST, 0);
            if (!"participant".equals(enlisted.kind())) {
                throw enlisted.isNoKindFor("enlist");
            }
            shared = true;
            return "handfast:" + id + ":" + enlisted.name();
        });
    }

    /** The opening SQL runs in turn, so that no rollback can find the marker row absent while it is on its way. */
    void enlistWithin(String resource, SqlExecutor executor, boolean isWorker) {
        inTurn(() -> {
            if (within != null && !over) {
                throw fail("a second within", new RolledBackException("within was called again, as by a framework "
                    + "that retries its callback; repeat the whole transaction", id, true, null));
            }
            begin(null);
            return mustSucceed("within", () -> {
                long limitMs = isWorker ? Math.max(1, left()) : 0;
                within = new Within(enlistAtCoordinator(resource, Wire.EnlistMarker.WITHIN, limitMs), executor);
                unjoined.noteJoin(resource, isWorker || within.enlisted.kind().startsWith("odbc-") ? null : executor);
                runOpeningSql();
                return null;
            });
        });
    }

    /** To the server, this is a client that is slow to insert its marker row (P128). */
    void restartWithin() {
        if (within == null) {
            throw new IllegalStateException("there is nothing to restart; enlistWithin must succeed first");
        }
        inTurn(() -> {
            isOpened = false;
            enter();
            return mustSucceed("within", () -> {
                runOpeningSql();
                return null;
            });
        });
    }

    private void runOpeningSql() {
        try {
            within.open();
        } catch (Exception error) {
            refusedResource = cannotOpen(within.enlisted, "within needs an open transaction at the database that is "
                + "registered as " + withinResource() + ", but its first statements failed", error);
            throw refusedResource;
        }
        isOpened = true;
        checkNotEnding("call of within");
    }

    void undoWithin() {
        turn.lock();
        try {
            if (within != null) {
                within.undo();
            }
        } finally {
            turn.unlock();
        }
    }

    private String withinResource() {
        return within == null ? null : within.enlisted.name();
    }

    /** Records the failure of a part of the work that the program has done itself. */
    void failPart(String part, Throwable error) {
        lastTurn();
        fail(part, error);
        turn.unlock();
    }

    void prepareWithin() {
        if (within == null) {
            throw new IllegalStateException("there is nothing to prepare; enlistWithin must succeed first");
        }
        lastTurn();
        try {
            enter();
            mustSucceed("the prepare", () -> {
                earlier.awaitUnlessAt(withinResource());
                steps().prepare(lastSends);
                unjoined.noteJoin(withinResource(), null);
                return null;
            });
        } catch (RolledBackException error) {
            if (!over && isOpened) {
                steps().rejectIfMarkerIsGone();
            }
            throw error;
        } finally {
            turn.unlock();
        }
    }

    /** Ends without waiting for the outcome, because the database's transaction is still open. */
    void leaveToDatabase() {
        end(true, last -> last.leaveToDatabase(fault == null ? null : verdict(null)));
    }

    /** {@code limitMs} asks for the guards and time limits of a worker's {@code within}, unless it is 0. */
    private Enlisted enlistAtCoordinator(String resource, int marker, long limitMs) {
        Encoder request = new Encoder().text(Wire.Enlist.GTRID, id).text(Wire.Enlist.RESOURCE, resource)
            .number(Wire.Enlist.DEPENDENT, dependent).number(Wire.Enlist.MARKER, marker)
            .flag(Wire.Enlist.SCRIPT, true).number(Wire.Enlist.LIMIT_MS, limitMs)
            .flag(Wire.Enlist.ENDS_SESSION, limitMs > 0);
        Fields answer;
        try {
            long waitMs = Math.max(WAIT_MARGIN, waitsEnd() - Clock.now());
            answer = session.askWhile(Ask.ENLIST, request, waitMs, () -> !ending);
        } catch (RefusedException error) {
            refusedResource = error;
            throw error;
        }
        if (answer == null) {
            throw Thread.currentThread().isInterrupted() ? new WaitInterruptedException()
                : new JoinException(resource + " takes no more transactions for now", true, null);
        }
        return new Enlisted(answer, deadline, waitsEnd(), new ArrayList<>());
    }

    String export() {
        return refusable(null, "the export", target -> {
            shared = true;
            Encoder export = new Encoder().text(Wire.ExportTransaction.GTRID, id);
            return session.ask(Ask.EXPORT_TRANSACTION, export).text(Wire.Exported.TOKEN);
        });
    }

    void joinTransaction(String token) {
        Fields joined = associate(Ask.JOIN_TRANSACTION, new Encoder().text(Wire.JoinTransaction.TOKEN, token));
        dependent = joined.number(Wire.JoinedTransaction.DEPENDENT);
        begun(joined.text(Wire.JoinedTransaction.GTRID), joined.number(Wire.JoinedTransaction.REMAINING_MS));
    }

    /** Starts or joins a branch of another manager's transaction. Until its end, it depends on this session. */
    void startBranch(Ask ask, BranchId xid) {
        boolean starts = ask == Ask.BRANCH_START;
        associate(ask, starts
            ? xid.request(Wire.BranchStart.XID).number(Wire.BranchStart.TIMEOUT_MS, timeoutMs)
            : xid.request(Wire.BranchJoin.XID));
        name = new Encoder().message(Wire.Transaction.XID, xid.encode());
        // The timeout of a joined branch is not known here. The server ends a waiting receive when it is up.
        deadline = Clock.now() + (starts ? timeoutMs : BRANCH_TIMEOUT_MAX);
    }

    private Fields associate(Ask ask, Encoder request) {
        Session first = enter();
        try {
            return first.ask(ask, request, Session.ANSWERED_WITHIN);
        } catch (RequestException error) {
            returnSession.accept(first);
            throw error;
        }
    }

    /** Ends the association. After an exception the branch must not commit. */
    void endBranch(BranchId xid) {
        lastTurn();
        try {
            if (fault != null) {
                throw rolledBack("the branch can only be rolled back");
            }
            session.ask(Ask.BRANCH_END, xid.request(Wire.BranchEnd.XID), Session.ANSWERED_WITHIN);
            over = true;
            returnSession.accept(session);
        } finally {
            turn.unlock();
        }
    }

    /** Ends the association by a rollback. Returns false if the server has not confirmed it. */
    boolean rollBackBranch(BranchId xid, Verdict verdict) {
        lastTurn();
        try {
            over = true;
            session.ask(Ask.BRANCH_ROLLBACK, xid.rollbackRequest(verdict.encode()), Session.PATIENCE);
            return true;
        } catch (RequestException error) {
            session.close();
            return false;
        } finally {
            returnSession.accept(session);
            turn.unlock();
        }
    }

    void commit() {
        tracing.commit(() -> commitOrFinish(false));
    }

    /** Ends the work of a dependent. */
    void finish() {
        commitOrFinish(true);
    }

    private void commitOrFinish(boolean finishes) {
        if (finishes != (dependent != 0)) {
            throw new IllegalStateException(finishes
                ? "only a transaction from joinTransaction finishes; call commit()"
                : "only the owner commits; call finish()");
        }
        checkEnded(end(true, last -> {
            earlier.awaitUnlessAt(withinResource());
            if (fault == null && finishes && !lastSends.isEmpty()) {
                try {
                    flush();
                } catch (RequestException error) {
                    fail("a send", error);
                }
            }
            if (within != null && !last.isPrepared()) {
                fail("the commit", new RolledBackException(
                    "within has not returned; call commit() after the database's commit", id, false, null));
            }
            try {
                if (fault != null) {
                    last.rollBack(() -> verdict(null));
                    // The caller takes the database's transaction for committed, and the server could not check it.
                    throw within != null && !last.isChecked()
                        ? rolledBack("rolled back, but the database may have stored its rows", false)
                        : rolledBack("rolled back");
                }
                if (finishes) {
                    last.finishDependent(dependent);
                } else {
                    last.commit(lastSends, shared);
                }
            } catch (CommittedException committed) {
                // The database has decided, whatever has failed here.
            }
        }));
    }

    /** Returns the next transaction. Where P157 allows it, that takes over the session and the wait for the outcome. */
    Work commitAndBegin() {
        lastTurn();
        try {
            Work next = new Work(server, timeoutMs, takeSession, returnSession);
            if (!canReportAhead()) {
                commit();
                return next;
            }
            tracing.commit(() -> earlier.add(steps, withinResource()));
            over = true;
            unjoined.noteEnd();
            batchSizes.keySet().forEach(server.batchLimits()::grow);
            next.session = session;
            next.earlier = earlier;
            earlier = new PendingOutcomes();
            return next;
        } finally {
            turn.unlock();
        }
    }

    private boolean canReportAhead() {
        return !over && fault == null && steps != null && steps.isPrepared() && !shared && databases.isEmpty()
            && remotes.isEmpty() && earlier.accepts(within.enlisted.kind());
    }

    void awaitEarlierOutcomes() {
        turn.lock();
        try {
            earlier.awaitAll();
        } finally {
            turn.unlock();
        }
    }

    /** Asks for a successor in a chain while this transaction is still active, in one write with its commit. */
    Transaction.Next commitAndReceive(String queue) {
        lastTurn();
        try {
            earlier.awaitAll();
            if (!canBeFollowed(queue)) {
                commit();
                return null;
            }
            Encoder begin = new Encoder().number(Wire.Begin.TIMEOUT_MS, timeoutMs).text(Wire.Begin.AFTER, id);
            Session.Call call = session.startWithNext(Ask.RECEIVE_AHEAD, new Encoder()
                .message(Wire.ReceiveMany.BEGIN, begin).text(Wire.ReceiveMany.QUEUE, queue)
                .number(Wire.ReceiveMany.TRANSACTIONS, 1).number(Wire.ReceiveMany.MAX, 1)
                .number(Wire.ReceiveMany.BYTES_MAX, Bodies.PART_BYTES));
            Work next = new Work(server, timeoutMs, takeSession, returnSession);
            next.session = session;
            hasSuccessor = true;
            long until = Clock.now() + AHEAD_MS_MAX;
            Transaction.Next result = null;
            try {
                commit();
            } finally {
                Received message = next.takeAhead(call, queue);
                if (message != null && steps.hasCommitted() && !session.isClosed() && Clock.now() < until) {
                    next.tracing.receive(queue, () -> List.of(message));
                    result = new Transaction.Next(new Transaction(next), message);
                } else {
                    next.rollBack(() -> Verdict.NONE, false);
                }
            }
            return result;
        } finally {
            turn.unlock();
        }
    }

    private boolean canBeFollowed(String queue) {
        return !over && fault == null && dependent == 0 && within == null && databases.isEmpty() && remotes.isEmpty()
            && batchSizes.containsKey(queue);
    }

    /** A failure must not look like one of the commit. If it lasts, the next ordinary receive reports it. */
    private Received takeAhead(Session.Call call, String queue) {
        try {
            List<Fields> begun = session.answer(call, Session.PATIENCE).messages(Wire.ReceivedAhead.TRANSACTIONS);
            return begun.isEmpty() ? null : take(session, queue, begun.get(0), timeoutMs).get(0);
        } catch (RequestException error) {
            Server.LOG.log(System.Logger.Level.DEBUG, "could not receive with the commit", error);
            return null;
        }
    }

    /** Returns false if the transaction had ended before. {@code failed}: an error is the reason. */
    boolean rollBack(Supplier<Verdict> verdict, boolean failed) {
        return end(failed, last -> last.rollBack(verdict));
    }

    /** Rolls back because of an exception, which may have passed no wrapper of a joined connection. */
    void rollBack(Throwable cause, boolean isBadMessage) {
        end(true, last -> {
            if (DatabaseErrors.isNetworkFailure(cause)) {
                databases.values().forEach(DatabaseBranch::noteFailure);
            }
            last.rollBack(() -> isBadMessage ? verdict(cause).forBadMessage() : verdict(cause));
        });
    }

    void checkEnded(boolean endedNow) {
        if (!endedNow) {
            throw hasEnded();
        }
    }

    /** Judges the exception that has ended the work, or the last known one for null. The databases have rolled back. */
    Verdict verdict(Throwable given) {
        Throwable known = fault == null ? lastFailure : fault.error;
        // After a failure of within, a framework may throw what has followed from it.
        Throwable error = given == null || within != null && fault != null ? known : given;
        for (Throwable each : new Throwable[] {given, error}) {
            RequestedRollbackException requested = RequestedRollbackException.find(each);
            if (requested != null) {
                return requested.verdict();
            }
        }
        if (refusedResource != null && Verdict.causes(error).contains(refusedResource)) {
            return Verdict.outage(Verdict.text(refusedResource, hasCiphertext));
        }
        // The application may have failed to connect. Without a reason, nothing counts while a database is down.
        Verdict own = error != null ? Verdict.of(error, hasCiphertext)
            : Thread.currentThread().isInterrupted() ? Verdict.NONE
            : new Verdict(Blame.UNKNOWN, databases.isEmpty() ? "" : "the transaction was closed without a commit");
        return Verdict.causes(error).stream().anyMatch(JoinException.class::isInstance) ? own : own.with(facts(error));
    }

    /** Returns the verdict for a blame that the program has chosen. With a reason, NONE would be an outage. */
    Verdict verdict(Throwable error, Blame blame) {
        return blame == Blame.NONE ? Verdict.NONE : new Verdict(blame, Verdict.text(error, hasCiphertext));
    }

    private List<Encoder> facts(Throwable error) {
        List<Enlisted> resources = Stream.concat(databases.values().stream().map(each -> each.enlisted),
            Stream.ofNullable(within).map(each -> each.enlisted)).toList();
        List<Encoder> facts =
            new ArrayList<>(new DatabaseErrors(resources, hasCiphertext).of(error, Wire.DatabaseErrorStep.WORK));
        databases.values().stream().filter(DatabaseBranch::isLost)
            .forEach(lost -> facts.add(lost.describeLoss(receivedBytes)));
        // The refusal may come from another queue manager, or from a request outside of the transaction (P227).
        if (!batchSizes.isEmpty() && Verdict.causes(error).stream()
                .anyMatch(cause -> RefusedException.has(cause, RefusedException.QUEUE_NOT_FOUND))) {
            facts.add(new Encoder().number(Wire.DatabaseError.CONDITION, Wire.DatabaseErrorCondition.SCHEMA));
        }
        return facts;
    }

    private Ending steps() {
        if (steps == null) {
            databases.values().forEach(DatabaseBranch::stopTimer);
            boolean batch = batchSizes.values().stream().anyMatch(size -> size > 1);
            steps = new Ending(session, id, List.copyOf(databases.values()), remotes.values(), within, sendRows,
                batch, hasCiphertext);
        }
        return steps;
    }

    private boolean end(boolean failedUnlessCommitted, Consumer<Ending> how) {
        lastTurn();
        try {
            if (over) {
                return false;
            }
            over = true;
            unjoined.noteEnd();
            try {
                steps().beginEnd();
                how.accept(steps);
            } finally {
                if (session != null) {
                    steps.release();
                    earlier.awaitAll();
                    if (!hasSuccessor) {
                        returnSession.accept(session);
                    }
                }
                if (steps.hasCommitted()) {
                    batchSizes.keySet().forEach(server.batchLimits()::grow);
                } else if (failedUnlessCommitted) {
                    batchSizes.forEach(server.batchLimits()::shrink);
                }
            }
            return true;
        } finally {
            turn.unlock();
        }
    }

    /** Takes the turn of the end, before a call that is still waiting. */
    private void lastTurn() {
        ending = true;
        if (!turn.tryLock()) {
            Session own = session;
            if (own != null) {
                own.wake();
            }
            remotes.values().forEach(remote -> remote.target().session.wake());
            turn.lock();
        }
    }

    private <T> T inTurn(Supplier<T> call) {
        turn.lock();
        try {
            T result = call.get();
            lastFailure = null;
            return result;
        } catch (RuntimeException error) {
            lastFailure = error;
            throw error;
        } finally {
            turn.unlock();
        }
    }

    private Session enter() {
        if (over) {
            throw hasEnded();
        }
        if (fault != null) {
            throw rolledBack("the transaction can only be rolled back");
        }
        if (steps != null) {
            throw new IllegalStateException("within has returned, so the transaction is prepared; work in its body");
        }
        if (session == null) {
            session = takeSession.get();
        }
        return session;
    }

    /** Begins the transaction if necessary. Another queue manager joins on first use. */
    private Target begin(String remote) {
        enter();
        if (name == null) {
            Encoder request = new Encoder().number(Wire.Begin.TIMEOUT_MS, timeoutMs);
            begun(mustSucceed("the begin", () -> session.ask(Ask.BEGIN, request)).text(Wire.Begun.GTRID), timeoutMs);
        }
        if (remote == null) {
            return new Target(session, name);
        }
        if (!remotes.containsKey(remote)) {
            Enlisted enlisted =
                mayBeRefused("joining " + remote, () -> enlistAtCoordinator(remote, Wire.EnlistMarker.LAST, 0));
            remotes.put(remote, mustSucceed("joining " + remote, () -> RemoteBranch.start(server, enlisted)));
        }
        return remotes.get(remote).target();
    }

    private void begun(String gtrid, long remainingMs) {
        id = gtrid;
        name = new Encoder().text(Wire.Transaction.GTRID, gtrid);
        deadline = Clock.now() + remainingMs;
    }

    private long left() {
        return Math.max(0, deadline - Clock.now());
    }

    private long waitsEnd() {
        return deadline - Math.min(WAIT_MARGIN, left() / 2);
    }

    private <T> T mustSucceed(String call, Supplier<T> action) {
        try {
            return action.get();
        } catch (RuntimeException error) {
            throw fail(call, error);
        } catch (Error error) {
            throw fail(call, error);
        }
    }

    private <T> T refusable(String remote, String call, Function<Target, T> action) {
        return inTurn(() -> {
            Target target = begin(remote);
            return mayBeRefused(call, () -> action.apply(target));
        });
    }

    /** Runs a call whose refusal leaves the transaction usable. */
    private <T> T mayBeRefused(String call, Supplier<T> action) {
        try {
            return action.get();
        } catch (RuntimeException error) {
            throw error instanceof RefusedException refused && !refused.mayHaveHappened() ? error : fail(call, error);
        }
    }

    private <T extends Throwable> T fail(String call, T error) {
        fault = fault == null ? new Fault(call, error) : fault;
        return error;
    }

    private RolledBackException rolledBack(String words) {
        return rolledBack(words, !(fault.error instanceof HandfastException error) || error.isRetryable());
    }

    private RolledBackException rolledBack(String words, boolean retryable) {
        return new RolledBackException(
            words + ": " + fault.call + " failed: " + fault.error.getMessage(), id, retryable, fault.error);
    }

    private static IllegalStateException hasEnded() {
        return new IllegalStateException("this transaction has ended; begin another one");
    }
}
