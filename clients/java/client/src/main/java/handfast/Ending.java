package handfast;

import java.util.Collection;
import java.util.List;
import java.util.function.Supplier;

/**
 * Commits or rolls back one transaction. A commit has four steps.
 *
 * <ol>
 * <li>The client finishes all branches: two-phase databases prepare, the last resource writes its marker row, and the
 *     branches at other queue managers end. Any failure rolls everything back.
 * <li>The client requests the commit. Without a last resource, the response is the outcome. A last resource that is
 *     the only branch finishes after this request, during the coordinator's fsync.
 * <li>The coordinator records that the last resource decides, and responds with {@code Go} (P11). The client commits
 *     at that database, which is the decision.
 * <li>The client reports the result. If that is uncertain, the coordinator queries the database itself (P12).
 * </ol>
 */
final class Ending {
    private static final String LEAVE_IT = "leave commit and rollback to Handfast, and keep the connection open until "
        + "the transaction has ended, or join with a DataSource";

    private final Session session;
    /** Null if the transaction has never begun. */
    private final String id;
    private final List<DatabaseBranch> databases;
    private final Collection<RemoteBranch> remotes;
    private final boolean hasBatch;
    /** The server must not get the text of a database's error (S24). */
    private final boolean hidesErrors;
    private Outcome outcome = Outcome.UNDECIDED;
    /** The commit request. Once it is made, the coordinator alone decides the other queue managers. */
    private Session.Call request;

    Ending(Session session, String id, List<DatabaseBranch> databases, Collection<RemoteBranch> remotes,
            boolean hasBatch, boolean hidesErrors) {
        this.session = session;
        this.id = id;
        this.databases = databases;
        this.remotes = remotes;
        this.hasBatch = hasBatch;
        this.hidesErrors = hidesErrors;
    }

    boolean hasCommitted() {
        return outcome.state() == Outcome.State.COMMITTED;
    }

    void commit(List<Encoder> sends) {
        try {
            outcome = id == null ? Outcome.COMMITTED : decide(sends);
            switch (outcome.state()) {
                case COMMITTED -> { }
                case ROLLED_BACK -> throw new RolledBackException("rolled back: " + outcome.reason(), id, true, null);
                case HEURISTIC -> throw new HeuristicException(id, outcome.reason());
                default -> throw new UnknownOutcomeException(id, session.server());
            }
        } catch (RolledBackException error) {
            // A coordinator that restarted before it prepared these branches does not know them.
            remotes.forEach(remote -> remote.rollBack(Verdict.NONE));
            throw error;
        }
    }

    private Outcome decide(List<Encoder> sends) {
        DatabaseBranch last = databases.stream().filter(DatabaseBranch::isLast).findAny().orElse(null);
        // Another queue manager can only record the blame before it prepares, so a failure must be found first (P22).
        boolean early = last != null && databases.size() == 1 && remotes.isEmpty();
        rejectIfGivenAway();
        if (!early) {
            finish();
        }
        Outcome told;
        try {
            Encoder commit = listPrepared(new Encoder().text(Wire.Commit.GTRID, id), Wire.Commit.PREPARED);
            request = session.start(Ask.COMMIT, commit.messages(Wire.Commit.MESSAGES, sends));
            if (early) {
                finish();
            }
            Fields answer = session.answer(request, Session.ANSWERED_WITHIN);
            if (answer.is(Wire.Reply.GO) && last != null) {
                return commitAt(last, answer.flag(Wire.Go.VERIFIES));
            }
            told = answer.is(Wire.Reply.GO) ? Outcome.UNDECIDED : Outcome.of(answer);
        } catch (RequestException error) {
            if (!error.mayHaveHappened() && !RefusedException.has(error, RefusedException.COMMIT_UNDER_WAY)) {
                throw refused(error);
            }
            told = Outcome.UNDECIDED;
        }
        // No Go has come, and a late one is ignored: the last resource rolls back (P21).
        rollBackDatabases();
        told = settled(told, Clock.now() + Session.PATIENCE);
        return told.state() == Outcome.State.COMMITTED && last != null
            ? new Outcome(Outcome.State.HEURISTIC, last.name() + " has not committed") : told;
    }

    private Outcome commitAt(DatabaseBranch last, boolean serverVerifies) {
        DatabaseBranch.Decision decision;
        try {
            decision = last.commit();
        } catch (DatabaseBranch.Failure failure) {
            throw failed(last, failure);
        }
        if (serverVerifies && decision.committed()) {
            decision = new DatabaseBranch.Decision(false, "its standby did not get the commit");
        }
        long until = Clock.now() + Session.PATIENCE;
        Outcome told = Outcome.UNDECIDED;
        try {
            Encoder report = new Encoder().text(Wire.ReportOutcome.GTRID, id)
                .flag(Wire.ReportOutcome.COMMITTED, decision.committed());
            told = Outcome.of(session.ask(Ask.REPORT_OUTCOME, report, Session.PATIENCE));
        } catch (RequestException error) {
            // A report over another session decides nothing (P11). The coordinator asks the database itself.
            session.close();
        }
        told = settled(told, until);
        if (told.state() != Outcome.State.ROLLED_BACK) {
            return told;
        }
        return decision.committed()
            ? new Outcome(Outcome.State.HEURISTIC, last.name() + " has committed, and the coordinator has rolled back")
            : new Outcome(Outcome.State.ROLLED_BACK, last.name() + " could not commit: " + decision.error());
    }

    /** Polls the coordinator until the transaction is decided. */
    private Outcome settled(Outcome told, long until) {
        Outcome found = told;
        for (long pause = 0; found.state() == Outcome.State.UNDECIDED; pause = session.server().nextPause(pause)) {
            if (pause > 0 && Clock.now() + pause >= until) {
                break;
            }
            Clock.pause(pause);
            try {
                found = Outcome.ask(session.server(), id, until - Clock.now());
            } catch (RequestException error) {
                if (!error.isRetryable()) {
                    break;
                }
            }
        }
        return found;
    }

    /** Hands the dependent's branches to the coordinator (P106). */
    void finishDependent(long number) {
        rejectIfGivenAway();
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
            } catch (DatabaseBranch.Failure failure) {
                throw failed(database, failure);
            }
        }
        for (RemoteBranch remote : remotes) {
            try {
                remote.end();
            } catch (RequestException error) {
                rollBack(() -> Verdict.NONE);
                throw new RolledBackException(
                    "rolled back: " + remote.name() + " could not commit: " + error.getMessage(), id, true, error);
            }
        }
    }

    private RolledBackException refused(RequestException error) {
        rollBack(() -> Verdict.isOutage(error) ? Verdict.NONE : new Verdict(Blame.UNKNOWN, error.getMessage()));
        return new RolledBackException("rolled back: " + error.getMessage(), id, error.isRetryable(), error);
    }

    private RolledBackException failed(DatabaseBranch database, DatabaseBranch.Failure failure) {
        rollBackDatabases();
        rejectIfCommitted();
        if (database.foundEnd() == DatabaseBranch.End.ROLLED_BACK) {
            String text = "the transaction at " + database.name() + " was ended by a rollback of the program; "
                + LEAVE_IT;
            tell(new Verdict(Blame.MESSAGE, text));
            return new RolledBackException(text, id, false, failure.getCause());
        }
        String text = database.name() + " could not commit: " + failure.getMessage();
        // An error does not count against the messages if the database is unhealthy (P22).
        Blame blame = failure.blame() == Blame.MESSAGE && database.isLost() ? Blame.NONE : failure.blame();
        tell(new Verdict(blame, hidesErrors ? database.name() + " could not commit: " + Verdict.HIDDEN : text));
        boolean retryable = failure.isRetryable() && (blame != Blame.MESSAGE || hasBatch);
        return new RolledBackException("rolled back: " + text, id, retryable, failure.getCause());
    }

    /** Rolls back the databases first, so that their rows are free when the messages are back in their queues. */
    void rollBack(Supplier<Verdict> verdict) {
        rollBackDatabases();
        rejectIfCommitted();
        tell(verdict.get());
    }

    /** The coordinator rolls back those that have prepared. */
    private void rollBackDatabases() {
        databases.forEach(DatabaseBranch::endByRollback);
    }

    private void rejectIfGivenAway() {
        for (DatabaseBranch database : databases) {
            if (database.isGivenAway()) {
                rollBackDatabases();
                throw reject("closed its connection to " + database.name() + ", and may have committed");
            }
        }
    }

    private void rejectIfCommitted() {
        for (DatabaseBranch database : databases) {
            if (database.foundEnd() == DatabaseBranch.End.COMMITTED) {
                throw reject("committed at " + database.name());
            }
        }
    }

    /** Dead-letters the received messages, also of a batch, because another delivery would write their rows again. */
    private RolledBackException reject(String deed) {
        String text = "the transaction was ended by the program or its pool, which " + deed
            + ". Committed rows stay, nothing was sent, and received messages are dead-lettered; " + LEAVE_IT;
        tellAll(new Verdict(Blame.REJECT, text));
        return new RolledBackException(text, id, false, null);
    }

    private void tell(Verdict verdict) {
        tellAll(hasBatch ? verdict.forBatch() : verdict);
    }

    /** If the request is lost, the server rolls back when it detects the disconnect. */
    private void tellAll(Verdict verdict) {
        outcome = new Outcome(Outcome.State.ROLLED_BACK, verdict.reason());
        if (request == null) {
            remotes.forEach(remote -> remote.rollBack(verdict));
        } else {
            // The coordinator refuses a rollback between a commit request and its response (P11).
            session.settle(request);
        }
        if (id != null) {
            try {
                session.ask(Ask.ROLLBACK,
                    new Encoder().text(Wire.Rollback.GTRID, id).message(Wire.Rollback.BLAME, verdict.encode()),
                    Session.PATIENCE);
            } catch (RequestException error) {
                session.close();
            }
        }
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
