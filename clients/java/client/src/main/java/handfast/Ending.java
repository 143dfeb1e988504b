package handfast;

import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * Commits or rolls back one transaction. A commit has four steps.
 *
 * <ol>
 * <li>The client finishes all branches: two-phase databases prepare, the last resource writes its marker row, and the
 *     branches at other queue managers end. Any failure rolls everything back.
 * <li>The client requests the commit. Without a last resource, the response is the outcome. A last resource that is
 *     the only branch and has no early marker finishes after this request, during the coordinator's fsync.
 * <li>The coordinator records that the last resource decides, and responds with {@code Go} (P11). The client commits
 *     at that database, which is the decision.
 * <li>The client reports the result. If that is uncertain, the coordinator queries the database itself (P12).
 * </ol>
 *
 * <p>With {@code within}, a framework commits in the third step. The first two steps are then the {@link #prepare}.
 */
final class Ending {
    private static final String LEAVE_IT = "after join, leave commit and rollback to Handfast and keep the connection "
        + "open until the transaction has ended; if a framework commits, use within";
    private static final String DEAD_LETTERED = "nothing was sent, and received messages are dead-lettered";

    private final Session session;
    /** Null if the transaction has never begun. */
    private final String id;
    private final List<DatabaseBranch> databases;
    private final Collection<RemoteBranch> remotes;
    /** Null unless a framework commits the last resource. */
    private final Within within;
    private final SendRows sendRows;
    private final boolean hasBatch;
    /** The server must not get the text of a database's error (S24). */
    private final boolean hidesErrors;
    private Outcome outcome = Outcome.UNDECIDED;
    /** The commit request. Once it is made, the coordinator alone decides the other queue managers. */
    private Session.Call request;
    /** The report that the client has not waited for (P157), or null. */
    private Session.Call aheadReport;
    /** Why the last resource's commit has failed, or null. */
    private SQLException commitError;
    private boolean prepared;
    /** Until the end, a framework's transaction is open, and the server could not answer a rollback. */
    private boolean preparing = true;
    private boolean hasCheckedMarker;
    /** The verdict on a failed prepare, which waits for the end of the transaction. */
    private Verdict postponed;
    /** The server's latest {@code TransactionOutcome}, or null. */
    private Fields response;
    private Ruling ruling = Ruling.UNKNOWN;
    /** What the server has made of a rollback. Without its response, that is an outage. */
    private Backoff.Ending afterRollback = Backoff.Ending.OUTAGE;

    Ending(Session session, String id, List<DatabaseBranch> databases, Collection<RemoteBranch> remotes,
            Within within, SendRows sendRows, boolean hasBatch, boolean hidesErrors) {
        this.session = session;
        this.id = id;
        this.databases = databases;
        this.remotes = remotes;
        this.within = within;
        this.sendRows = sendRows;
        this.hasBatch = hasBatch;
        this.hidesErrors = hidesErrors;
    }

    /** Precedes every step but those of the prepare. */
    void beginEnd() {
        preparing = false;
    }

    boolean hasCommitted() {
        return outcome.state() == Outcome.State.COMMITTED;
    }

    Backoff.Ending forBackoff() {
        return hasCommitted() ? Backoff.Ending.DONE : afterRollback;
    }

    boolean isPrepared() {
        return prepared;
    }

    /** Returns whether the server has said what became of the marker row. */
    boolean isChecked() {
        return response != null;
    }

    void commit(List<Encoder> sends, boolean shared) {
        try {
            outcome = id == null || isConfirmed() ? Outcome.COMMITTED
                : within != null ? report(false, null) : decide(sends, shared);
            if (!hasCommitted()) {
                checkRolledBack();
                throw new RolledBackException(
                    ruling.explain("rolled back: " + outcome.reason()), id, ruling.isRetryable(), commitError);
            }
        } catch (RolledBackException error) {
            // A coordinator that restarted before it prepared these branches does not know them.
            remotes.forEach(remote -> remote.rollBack(Verdict.NONE));
            throw error;
        }
    }

    private Outcome decide(List<Encoder> sends, boolean shared) {
        DatabaseBranch last = databases.stream().filter(DatabaseBranch::isLast).findAny().orElse(null);
        // Another queue manager can only record the blame before it prepares, so a failure must be found first (P22).
        boolean overlaps = last != null && !last.hasEarlyMarker() && databases.size() == 1 && remotes.isEmpty();
        // A refusal of a dependent or a participant would return the messages before they can be rejected.
        overlaps &= !shared;
        rejectIfEnded();
        if (!overlaps) {
            finish();
        }
        Outcome told;
        try {
            requestCommit(sends);
            if (overlaps) {
                finish();
            }
            Fields answer = session.answer(request, Session.ANSWERED_WITHIN);
            if (answer.is(Wire.Reply.GO) && last != null) {
                return commitAt(last, answer.texts(Wire.Go.SQL), answer.flag(Wire.Go.VERIFIES));
            }
            told = answer.is(Wire.Reply.GO) ? Outcome.UNDECIDED : read(answer);
        } catch (RequestException error) {
            if (!error.mayHaveHappened() && !RefusedException.has(error, RefusedException.COMMIT_UNDER_WAY)) {
                throw refused(error);
            }
            told = Outcome.UNDECIDED;
        }
        // No Go has come, and a late one is ignored: the last resource rolls back (P21).
        rollBackDatabases();
        told = settled(told, Clock.now() + Session.PATIENCE);
        return told.state() == Outcome.State.COMMITTED && last != null && !last.hasEarlyMarker()
            ? new Outcome(Outcome.State.HEURISTIC, last.name() + " has not committed") : told;
    }

    private void requestCommit(List<Encoder> sends) {
        Encoder commit = listPrepared(new Encoder().text(Wire.Commit.GTRID, id), Wire.Commit.PREPARED)
            .messages(Wire.Commit.SEND_ROWS, sendRows.encode());
        request = session.start(Ask.COMMIT, commit.messages(Wire.Commit.MESSAGES, sends));
    }

    /** Leaves the decision to the framework's transaction. After an exception, the framework must roll back. */
    void prepare(List<Encoder> sends) {
        rejectIfEnded();
        finish();
        close(delegate(sends));
        prepared = true;
    }

    /**
     * Follows a failure of the prepare, or of an earlier call. The body has returned, perhaps after a hidden rollback,
     * so this throws if the marker row is gone and the connection works (P129). Otherwise that failure keeps the blame.
     */
    void rejectIfMarkerIsGone() {
        if (hasCheckedMarker || isRejected()) {
            return;
        }
        Verdict before = postponed;
        hasCheckedMarker = true;
        try {
            close(checkMarker());
        } catch (RolledBackException gone) {
            if (isRejected()) {
                throw gone;
            }
            postponed = before;
        }
    }

    private boolean isRejected() {
        return postponed != null && postponed.blame() == Blame.REJECT;
    }

    /** Returns the closing SQL, which is empty if the server has not answered. */
    private List<String> checkMarker() {
        try {
            Encoder check = new Encoder().text(Wire.CheckMarker.GTRID, id).flag(Wire.CheckMarker.PROBES, true);
            return session.ask(Ask.CHECK_MARKER, check, Session.PATIENCE).texts(Wire.MarkerOpen.SQL);
        } catch (RequestException error) {
            if (RefusedException.has(error, Wire.RefusalCode.MARKER_ABSENT)) {
                throw markerIsGone(null);
            }
            return List.of();
        }
    }

    private void close(List<String> closing) {
        try {
            within.run(closing);
        } catch (Exception error) {
            throw closingFailed(error);
        }
    }

    private RolledBackException closingFailed(Exception error) {
        // Without the marker row, this SQL violates a constraint. At PostgreSQL, that would make the probe fail too.
        if (within.needsClosing() && DatabaseErrors.hasState(error, "23")) {
            return rejectWithoutMarker();
        }
        // A timeout or a conflict says nothing about the marker row.
        boolean isLate = Verdict.causes(error).stream().anyMatch(cause -> cause instanceof SQLTimeoutException
            || cause instanceof TimeoutException || cause instanceof InterruptedException);
        boolean isConflict = within.needsClosing() && DatabaseErrors.hasState(error, "40");
        return isLate || isConflict || DatabaseErrors.hasState(error, "HYT") ? databaseFailed(error)
            : markerIsGone(error);
    }

    /** Returns the closing SQL. */
    private List<String> delegate(List<Encoder> sends) {
        Fields answer;
        try {
            requestCommit(sends);
            answer = session.answer(request, Session.ANSWERED_WITHIN);
        } catch (RequestException error) {
            hasCheckedMarker = RefusedException.has(error, Wire.RefusalCode.MARKER_ABSENT);
            throw hasCheckedMarker ? markerIsGone(null) : refused(error);
        }
        hasCheckedMarker = true;
        if (answer.is(Wire.Reply.GO)) {
            return within.closing(answer);
        }
        String reason = read(answer).reason();
        checkNoRowsStored();
        // The server's check may have failed, or have needed the closing SQL.
        hasCheckedMarker = false;
        throw new RolledBackException("rolled back: " + reason, id, true, null);
    }

    /**
     * If the connection still runs statements, those of the body may have committed by themselves. {@code closingError}
     * is null if the server has found the marker row absent.
     */
    private RolledBackException markerIsGone(Exception closingError) {
        try {
            within.probe();
        } catch (Exception probeError) {
            return databaseFailed(closingError == null ? probeError : closingError);
        }
        return rejectWithoutMarker();
    }

    RolledBackException rejectWithoutMarker() {
        return reject("the database's transaction has ended in the body of within, or never ran Handfast's statements. "
            + "Later rows may have committed, " + DEAD_LETTERED + "; let errors of the database leave the body");
    }

    private RolledBackException databaseFailed(Exception error) {
        return rollBackFor(within.enlisted, "the database's transaction has failed in the body of within", error,
            Wire.DatabaseErrorStep.COMMIT);
    }

    /** Ends a client's {@code within} by a rollback, or for null without any request. */
    void leaveToDatabase(Verdict verdict) {
        if (verdict == null) {
            outcome = Outcome.COMMITTED;
        } else {
            rollBackDatabases();
            requestRollback(postponed != null ? postponed : forMessages(verdict), true);
        }
    }

    private Outcome commitAt(DatabaseBranch last, List<String> probes, boolean serverVerifies) {
        String failure = last.name() + " could not commit";
        try {
            last.commit(probes);
        } catch (SQLException error) {
            commitError = error;
            rollBackDatabases();
            Verdict verdict = errorsOf(last.enlisted).verdict(failure, error, Wire.DatabaseErrorStep.COMMIT);
            Outcome told = report(false, verdict.with(undoFacts()));
            return told.state() == Outcome.State.ROLLED_BACK
                ? new Outcome(told.state(), failure + ": " + error.getMessage()) : told;
        }
        Outcome told = report(true, null);
        if (told.state() != Outcome.State.ROLLED_BACK) {
            return told;
        }
        return serverVerifies ? new Outcome(told.state(), failure + ": its standby did not get the commit")
            : new Outcome(Outcome.State.HEURISTIC, last.name() + " has committed, and the coordinator has rolled back");
    }

    /** Reports the framework's commit with the session's next request, once. */
    void reportAhead() {
        if (aheadReport == null) {
            aheadReport = session.startWithNext(Ask.REPORT_OUTCOME, new Encoder().text(Wire.ReportOutcome.GTRID, id)
                .flag(Wire.ReportOutcome.COMMITTED, true).flag(Wire.ReportOutcome.AHEAD, true));
        }
    }

    /** Returns whether a response to {@link #reportAhead} has been read. */
    boolean isAnswered() {
        return aheadReport != null && aheadReport.answerSoFar() != null;
    }

    /** Returns whether that response is a commit, after which nothing is left to do. */
    boolean isConfirmed() {
        return isAnswered() && aheadReport.answerSoFar().is(Wire.Reply.OUTCOME)
            && Outcome.of(aheadReport.answerSoFar()).state() == Outcome.State.COMMITTED;
    }

    /** After {@link #reportAhead}, this second report makes the server check at once. {@code failure} may be null. */
    private Outcome report(boolean committed, Verdict failure) {
        long until = Clock.now() + Session.PATIENCE;
        Outcome told = Outcome.UNDECIDED;
        try {
            Encoder report = new Encoder().text(Wire.ReportOutcome.GTRID, id)
                .flag(Wire.ReportOutcome.COMMITTED, committed)
                .message(Wire.ReportOutcome.BLAME, failure == null ? null : failure.encode());
            told = read(session.ask(Ask.REPORT_OUTCOME, report, Session.PATIENCE));
            ruling = Ruling.of(response);
            if (aheadReport != null) {
                session.settle(aheadReport);
            }
        } catch (RequestException error) {
            // A report over another session decides nothing (P11). The coordinator asks the database itself.
            session.close();
        }
        return settled(told, until);
    }

    private Outcome read(Fields answer) {
        response = answer;
        return Outcome.of(answer);
    }

    /** Only a framework's transaction counts. Handfast has ended that of a joined connection before it asks. */
    private boolean isDatabaseOpen() {
        return within != null && response != null && response.flag(Wire.TransactionOutcome.DATABASE_OPEN);
    }

    /** Polls the coordinator until the transaction is decided. */
    private Outcome settled(Outcome told, long until) {
        Outcome found = told;
        for (long pause = 0; found.state() == Outcome.State.UNDECIDED; pause = session.server().nextPause(pause)) {
            if (isDatabaseOpen() || pause > 0 && Clock.now() + pause >= until) {
                break;
            }
            Clock.pause(pause);
            try {
                found = read(Outcome.request(session.server(), id, until - Clock.now()));
            } catch (RequestException error) {
                if (!error.isRetryable()) {
                    break;
                }
            }
        }
        return found;
    }

    /** Throws unless the transaction has rolled back, and nothing of it stays. */
    private void checkRolledBack() {
        switch (outcome.state()) {
            case ROLLED_BACK -> checkNoRowsStored();
            case COMMITTED -> throw new CommittedException(id);
            case HEURISTIC -> throw new HeuristicException(id, outcome.reason());
            default -> throw new UnknownOutcomeException(id, session.server(), outcome.reason());
        }
        if (isDatabaseOpen()) {
            throw new RolledBackException("rolled back, but the database's transaction is still open. Received messages"
                + " stay locked until it ends, and are dead-lettered if it commits; end it first", id, false, null);
        }
    }

    private void checkNoRowsStored() {
        if (response != null && response.flag(Wire.TransactionOutcome.ROWS_STORED)) {
            throw new RolledBackException("the database has committed before Handfast had prepared. Its rows stay, "
                + DEAD_LETTERED + "; leave a join's commit to Handfast, and commit only after within has returned",
                id, false, null);
        }
    }

    /** Hands the dependent's branches to the coordinator (P106). */
    void finishDependent(long number) {
        rejectIfEnded();
        finish();
        try {
            Encoder finish =
                new Encoder().text(Wire.FinishDependent.GTRID, id).number(Wire.FinishDependent.DEPENDENT, number);
            listPrepared(finish, Wire.FinishDependent.PREPARED);
            session.ask(Ask.FINISH_DEPENDENT, finish, Session.ANSWERED_WITHIN);
            outcome = Outcome.COMMITTED;
        } catch (RequestException error) {
            throw error.mayHaveHappened() ? error.notRetryable("the finish may have taken effect") : refused(error);
        }
    }

    private Encoder listPrepared(Encoder into, Field.Text field) {
        databases.stream().filter(each -> !each.isLast()).forEach(each -> into.text(field, each.name()));
        return into;
    }

    private void finish() {
        for (DatabaseBranch database : databases) {
            try {
                database.finish();
            } catch (SQLException error) {
                rollBackDatabases();
                rejectIfEnded();
                throw rollBackFor(
                    database.enlisted, database.name() + " could not commit", error, Wire.DatabaseErrorStep.CLOSE);
            }
        }
        for (RemoteBranch remote : remotes) {
            try {
                remote.end();
            } catch (RequestException error) {
                String text = remote.name() + " could not commit: " + error.getMessage();
                rollBack(() -> Verdict.outage(text));
                throw new RolledBackException("rolled back: " + text, id, true, error);
            }
        }
    }

    private RolledBackException refused(RequestException error) {
        rollBack(() -> new Verdict(Verdict.isOutage(error) ? Blame.NONE : Blame.UNKNOWN, error.getMessage()));
        return new RolledBackException("rolled back: " + error.getMessage(), id, error.isRetryable(), error);
    }

    private RolledBackException rollBackFor(Enlisted resource, String failure, Exception error, int step) {
        Verdict verdict = errorsOf(resource).verdict(failure, error, step);
        tell(forMessages(verdict));
        if (preparing) {
            ruling = Ruling.ask(session, verdict);
        }
        return new RolledBackException(
            ruling.explain("rolled back: " + failure + ": " + error.getMessage()), id, ruling.isRetryable(), error);
    }

    /** Rolls back the databases first, so that their rows are free when the messages are back in their queues. */
    void rollBack(Supplier<Verdict> verdict) {
        rollBackDatabases();
        rejectIfEnded();
        tell(postponed != null ? postponed : forMessages(verdict.get()));
    }

    /** The coordinator rolls back those that have prepared. */
    private void rollBackDatabases() {
        databases.forEach(DatabaseBranch::endByRollback);
    }

    private void rejectIfEnded() {
        for (DatabaseBranch database : databases) {
            if (database.howEndedByProgram() instanceof String how) {
                rollBackDatabases();
                throw reject("the transaction at " + database.name() + " " + how + ". Committed rows stay, "
                    + DEAD_LETTERED + "; " + LEAVE_IT);
            }
        }
    }

    /** Dead-letters the received messages, also of a batch, because another delivery would write their rows again. */
    private RolledBackException reject(String text) {
        tell(new Verdict(Blame.REJECT, text));
        return new RolledBackException(text, id, false, null);
    }

    private Verdict forMessages(Verdict verdict) {
        return hasBatch ? verdict.forBatch() : verdict;
    }

    /** With an early marker the rollback is only a request, which the state of the marker row can overrule. */
    private void tell(Verdict verdict) {
        if (preparing) {
            postponed = verdict;
            return;
        }
        Fields answer = requestRollback(verdict, false);
        if (within != null) {
            response = null;
            Outcome told = answer == null ? Outcome.UNDECIDED : answer.is(Wire.Reply.OUTCOME) ? read(answer) : outcome;
            // Without a commit request, the transaction cannot have been prepared.
            outcome = request == null ? outcome : settled(told, Clock.now() + Session.PATIENCE);
            checkRolledBack();
        } else if (answer != null && answer.is(Wire.Reply.OUTCOME) && hasEarlyMarker()) {
            outcome = read(answer).state() == Outcome.State.COMMITTED ? Outcome.COMMITTED : outcome;
            checkRolledBack();
        }
    }

    /** Returns the response, or null. If the request is lost, the server rolls back when it detects the disconnect. */
    private Fields requestRollback(Verdict given, boolean ahead) {
        Verdict verdict = given.with(undoFacts());
        outcome = new Outcome(Outcome.State.ROLLED_BACK, verdict.reason());
        // Messages at other queue managers must not return before the coordinator has checked an early marker (P128).
        boolean holds = hasEarlyMarker() && verdict.blame() != Blame.REJECT;
        if (request == null) {
            remotes.forEach(holds ? RemoteBranch::hold : remote -> remote.rollBack(verdict));
        } else {
            // The coordinator refuses a rollback between a commit request and its response (P11).
            session.settle(request);
        }
        if (id == null) {
            return null;
        }
        try {
            Encoder rollback = new Encoder().text(Wire.Rollback.GTRID, id)
                .message(Wire.Rollback.BLAME, verdict.encode()).flag(Wire.Rollback.AHEAD, ahead);
            Fields answer = session.ask(Ask.ROLLBACK, rollback, Session.PATIENCE);
            ruling = Ruling.of(answer);
            afterRollback = ruling.ending(verdict);
            if (hasEarlyMarker()) {
                remotes.forEach(RemoteBranch::leaveToCoordinator);
            }
            return answer;
        } catch (RequestException error) {
            session.close();
            if (request == null && !ahead) {
                remotes.forEach(remote -> remote.rollBack(verdict));
            }
            return null;
        }
    }

    private List<Encoder> undoFacts() {
        return Stream.concat(databases.stream().map(each -> each.enlisted),
                Stream.ofNullable(within).map(each -> each.enlisted))
            .flatMap(resource -> resource.undoErrors().stream()
                .flatMap(error -> errorsOf(resource).of(error, Wire.DatabaseErrorStep.ROLL_BACK).stream())).toList();
    }

    private DatabaseErrors errorsOf(Enlisted resource) {
        return new DatabaseErrors(List.of(resource), hidesErrors);
    }

    private boolean hasEarlyMarker() {
        return within != null || databases.stream().anyMatch(DatabaseBranch::hasEarlyMarker);
    }

    /** Releases the connections. If the outcome is unknown, closes them so that the coordinator can find it (P21). */
    void release() {
        databases.forEach(DatabaseBranch::release);
        remotes.forEach(RemoteBranch::release);
        if (outcome.state() == Outcome.State.UNDECIDED) {
            session.close();
        }
    }
}
