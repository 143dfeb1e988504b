"""What the worker of every language does. A row runs in each of its modes that the language has.

The keywords of a row are its intended differences: `language="reason"` leaves the row out for that language, and
`language=Differs("reason", outage, modes=("within",))` expects another result. A list holds several of the latter.
"""

from private_servers import IS_NIGHTLY

from . import careless, checks, errors, groups
from .errors import abandoned, attempt, outage, postponed, rejected
from .groups import orders_sends, splits
from .job import IDLE
from .row import DATABASES, Cell, Differs, Row, Setup

MODES = {
    "python": ("join", "within", "none"),
    "node": ("join", "within", "none"),
    "dotnet": ("join", "within", "none"),
    "rust": ("join", "within", "none"),
    "rust-sqlx": ("join",),
    "rust-coordinator": ("join",),
    "go": ("within", "none"),
    "spring": ("within", "none"),
    "adapter": ("within", "none"),
}

DROPPED = "a cancelled handler is dropped, and so cannot go on"
LIVENESS = "the process also serves requests, so the starter only reports it as broken, and its platform ends it"
TWO_HANDLERS = Setup(modes=("none",), own="process", timeout=5, order="strict", has_second_handler=True)
REDELIVERED = Setup(modes=("none",), timeout=15, failures=2)
ANY_MODE = Setup(is_any_mode=True)
ONE_RUN = ANY_MODE._replace(own="process", until_empty=True)
UNTIL_EMPTY = ONE_RUN._replace(failures=9)
PREFETCH = Setup(modes=("join",), own="process", failures=9, variables=(("WORKER_PREFETCH", "8"),))
# For a row that takes minutes.
NIGHTLY_MODES = ("none",) if IS_NIGHTLY else ()

GROUP = Setup(commit_every=6)
STRICT, KEYED = GROUP._replace(order="strict"), GROUP._replace(key="customer", is_any_mode=True)
JOINED = GROUP._replace(modes=("join",))
OWN = JOINED._replace(own="process")

ALL = Setup(databases=DATABASES)
SERVERS = Setup(databases=("postgres", "mariadb"))
MARIADB, SQLITE = Setup(databases=("mariadb",)), Setup(databases=("sqlite",))
OWN_USER = MARIADB._replace(own="process", prepare=careless.grant_myisam)
FROZEN = SERVERS._replace(own="process", timeout=3)
FROZEN_IN_QUERY = SERVERS.databases if IS_NIGHTLY else ("postgres",)

VIOLATION = "insert into booking values ('bad')"
NO_COLUMN = "insert into stock (price) values (1)"
NEXT = "sql insert into booking values ('next')"
UNDONE = "sql savepoint step", f"try-sql {NO_COLUMN}", "sql rollback to savepoint step"

# .NET runs with psqlODBC, MariaDB's ODBC driver and Mono.Data.Sqlite, because the checks have no NuGet feed.
DOTNET_CAUGHT = Differs("ADO.NET shows an error only to the statement's caller", abandoned)
UNSEEN = Differs("the worker does not see the statements of its handler, only the error that it returns", abandoned)
RUST_CAUGHT = UNSEEN._replace(modes=("within",))
LATE_LIMIT = Differs("the client's own drivers limit only pauses, and allow 30 s more", modes=("join",))
OWN_SQLITE = Differs("the client's own SQLite is recent", modes=("join",))
OWN_DRIVERS = Differs("the client's own drivers connect as the server's user", modes=("join",))
NO_SAVEPOINTS = Differs("the client's own drivers refuse them", modes=("join",))

# A row without a setup runs only at PostgreSQL.
# fmt: off
ERRORS = [
    Row("pause in an outage",     errors.pauses),

    Row("check violation",        attempt(f"sql {VIOLATION}"), ALL),
    Row("wrapped violation",      attempt(f"wrapped {VIOLATION}"), ALL),
    Row("malformed number",       attempt("sql insert into stock (amount) values ('many')"), ALL),
    Row("raised exception",       attempt("sql call refuse('P0001')"), SERVERS),
    Row("raised exception",       attempt("sql insert into refused values ('lamp')"), SQLITE),
    Row("custom SQLSTATE",        attempt("sql call refuse('ZZ001')")),
    Row("too many rows",          attempt("sql insert into stock (amount) select (select 1 union select 2)"), SERVERS),
    Row("refused commit",         attempt("sql insert into stock (amount) values (1), (1)", "return")),

    Row("value refused by driver", attempt("bad-value"), ALL,
        rust=Differs("mysql_async refuses no value", databases=("mariadb",)),
        rust_sqlx=Differs("sqlx refuses no value of a standard type there", databases=("mariadb", "sqlite")),
        spring=Differs("MariaDB's driver throws a SQLException without a code", abandoned, databases=("mariadb",)),
        dotnet=Differs("drivers throw general exceptions, such as InvalidCastException", abandoned)),

    Row("caught violation",       attempt(f"try-sql {VIOLATION}", NEXT, error="booking_body_check"),
        go=UNSEEN, rust=RUST_CAUGHT, rust_sqlx=UNSEEN,
        dotnet=DOTNET_CAUGHT),

    Row("caught missing column",  outage(f"try-sql {NO_COLUMN}", NEXT),
        go=UNSEEN, rust=RUST_CAUGHT, rust_sqlx=UNSEEN,
        dotnet=DOTNET_CAUGHT),

    Row("caught after savepoint", attempt(*UNDONE, f"try-sql {VIOLATION}", NEXT, error="booking_body_check"),
        go=UNSEEN, rust=[NO_SAVEPOINTS, RUST_CAUGHT], rust_sqlx=UNSEEN,
        dotnet=DOTNET_CAUGHT),

    Row("error after savepoint",  abandoned(*UNDONE, "fail no such customer", error="no such customer"),
        python=Differs("an exception that is raised in an except block wraps the caught one", outage),
        rust=NO_SAVEPOINTS),

    # psycopg2 and asyncpg report only a lost connection, which is an outage.
    Row("idle in transaction",    abandoned(IDLE, NEXT),
        rust=Differs("tokio-postgres tells the next statement only that its connection is closed", outage)),

    Row("refused value outside",  abandoned("outside {other_postgres} select cast('many' as int)"), ALL,
        python=Differs("only psycopg2 names the connection of an error", attempt, databases=("postgres",)),
        go=Differs("an error does not name its connection, nor does the HTTP API name a database's kind", attempt),
        rust=Differs("an error does not name its connection", attempt, databases=("postgres",)),
        rust_sqlx=Differs("an error does not name its connection", attempt, databases=("postgres",)),
        spring=Differs("a SQLException does not name its connection", attempt, databases=("postgres",)),
        dotnet=Differs("a DbException does not name its connection", attempt, databases=("postgres",))),

    # asyncpg raises the socket's own error, which counts in `abandoned`.
    Row("database down outside",  outage("outside {closed_database} select 1"), SERVERS,
        node=Differs("pg passes on its socket's error, as other clients do", abandoned, databases=("postgres",)),
        go=Differs("go-sql-driver returns the bare error of its socket", abandoned, databases=("mariadb",))),

    Row("another service down",   abandoned("call {closed_port}"), ALL),

    Row("ordinary error",         abandoned("fail no such customer", error="no such customer"), ALL),
    Row("refused send",           abandoned("send dead-letter lamp", "return"), ALL),
    Row("misuse of join",         abandoned("misuse"), ALL._replace(modes=("join",))),

    Row("missing queue",          outage("send no-such-queue lamp", "return"), ALL),
    Row("missing table",          outage("sql insert into invoice values (1)"), ALL),
    Row("missing column",         outage(f"sql {NO_COLUMN}"), ALL),
    Row("wrapped missing column", outage(f"wrapped {NO_COLUMN}"), ALL),
    Row("missing function",       outage("sql insert into stock (amount) values (price_of(1))"), ALL),
    Row("unknown enum label",     outage("sql insert into stock (colour) values ('green')"), SERVERS,
        rust_coordinator=Differs("the queue manager cannot look the column up", attempt, databases=("mariadb",))),
    Row("missing operator",       outage("sql delete from stock where colour = amount")),
    Row("syntax error",           outage("sql delete from stock where"), ALL),
    Row("exhausted sequence",     outage("sql insert into stock (amount) values (nextval('exhausted'))")),
    Row("exhausted sequence",     outage("sql insert into stock (amount) values (nextval(exhausted))"), MARIADB),
    Row("serialization failure",  outage("sql call refuse('40001')")),
    Row("serialization failure",  outage("sql signal sqlstate '40001' set mysql_errno = 1213"), MARIADB),
    Row("statement timeout",      outage("sql set local statement_timeout = 1000", "sql call hang()")),
    Row("statement timeout",      outage("sql set statement max_statement_time = 1 for select sleep(600)"), MARIADB,
        dotnet=Differs("MariaDB's ODBC driver drops this error of a query, so the statement is an insert",
                       lambda sql: outage(sql.replace("select", "insert into stock (amount) select")))),
    Row("lost database session",  outage("sql call disconnect()"), SERVERS),

    Row("Reject",                 rejected("reject no such article", error="no such article"), ALL),
    Row("RetryAfter",             postponed("retry 3600000"), ALL),
]

LIFECYCLE = [
    Row("migration",              errors.waits_for_migration, ANY_MODE._replace(order="key")),
    Row("undecided transaction",  checks.goes_on,         Setup(modes=("within",), own="server", order="key"),
        go="each consumer waits for its own outcome",
        spring="JMS promises one consumer its messages in order, and this one may yet return (Q31)"),
    Row("restarted worker",       checks.resumes_in_order, ANY_MODE._replace(own="process", failures=2)),
    Row("killed worker",          checks.returns_message, Setup(own="process", failures=2)),
    Row("server restart",         checks.cancels_at_loss, Setup(own="server", concurrency=2)),
    Row("second timeout",         checks.fails_worker,    Setup(own="process", timeout=5, order="strict"),
        rust=DROPPED),
    Row("hang beside others",     checks.cancels_others(is_stopping=False), TWO_HANDLERS,
        rust=DROPPED, spring=LIVENESS),
    Row("hang during a stop",     checks.cancels_others(is_stopping=True), TWO_HANDLERS,
        rust=DROPPED, spring=LIVENESS),
    Row("timeout in order",       checks.keeps_message,   Setup(timeout=10, concurrency=2, order="strict"),
        rust=DROPPED),
    Row("timeout at max-active",  checks.keeps_message,   ANY_MODE._replace(timeout=10, concurrency=2, max_active=1),
        rust=DROPPED),
    Row("timeout",                checks.counts_timeout,  Setup(timeout=10)),
    Row("earlier run hangs",      checks.starts_no_other, Setup(modes=("none",), timeout=5, concurrency=2, failures=2),
        rust=DROPPED),
    Row("waiting redelivery",     checks.frees_slot,      REDELIVERED._replace(concurrency=2),
        rust=DROPPED, spring="a listener that hangs keeps its consumer's thread"),
    Row("lone redelivery",        checks.awaits_earlier_run, REDELIVERED,
        rust=DROPPED),
    Row("hook of a hung call",    checks.reports_hang,    Setup(modes=("none",), timeout=5),
        spring="an interceptor runs in the listener's thread"),
    Row("stop",                   checks.lets_finish,     ANY_MODE._replace(own="process")),
    Row("end of grace period",    checks.gives_back,      Setup(own="process", grace=1)),
    Row("until empty",            checks.empties_queues,  ONE_RUN,
        spring="a container runs as long as its application, and tests use drain"),
    Row("outages until empty",    checks.allows_five_outages, ONE_RUN,
        spring="a container runs as long as its application"),
    Row("delayed until empty",    checks.fails_at_delayed, UNTIL_EMPTY._replace(order="key"),
        spring="a container runs as long as its application"),
    Row("no queue until empty",   checks.fails_at_missing_queue, UNTIL_EMPTY._replace(order="key"),
        spring="a container runs as long as its application"),
    Row("failed until empty",     checks.outlasts_retry,  UNTIL_EMPTY,
        spring="a container runs as long as its application"),
    Row("failed key until empty", checks.outlasts_retry,  UNTIL_EMPTY._replace(key="ann", concurrency=3),
        spring="a container runs as long as its application"),
    Row("stalled until empty",    checks.fails_when_held_up, UNTIL_EMPTY._replace(modes=NIGHTLY_MODES, key="ann"),
        spring="a container runs as long as its application"),
    Row("lone consumer",          checks.keeps_order,     ANY_MODE._replace(failures=9)),
    Row("lone with prefetch",     checks.keeps_order,     PREFETCH,
        **dict.fromkeys(("dotnet", "rust", "go", "spring", "adapter"), "the program has no prefetch")),
    Row("one of three waits",     checks.passes_beside,   Setup(modes=("none",), concurrency=3, failures=9)),
    Row("standalone coordinator", checks.names_other_way, Setup(modes=("none",), own="process"),
        rust="the worker can run under one"),
    Row("hook",                   checks.calls_hook,      Setup(failures=3)),
]

CARELESS = [
    Row("careless frozen",        careless.freezes(is_in_statement=False), FROZEN,
        rust=LATE_LIMIT),
    Row("careless frozen query",  careless.freezes(is_in_statement=True), FROZEN._replace(databases=FROZEN_IN_QUERY),
        rust=LATE_LIMIT),
    Row("careless timeout",       careless.writes_after_timeout, ALL._replace(timeout=3),
        dotnet=Differs("SQLite has no session to end, and no guard there", modes=("within",), databases=("sqlite",)),
        rust=DROPPED),
    Row("careless conflicts",     careless.outlasts_conflicts, MARIADB._replace(own="process", until_empty=True),
        spring="a container runs as long as its application"),
    Row("careless COMMIT",        careless.commits("try-sql commit"), ALL),
    Row("careless commit method", careless.commits("try-db-commit"), ALL,
        rust="a handler only borrows its connection"),
    Row("careless deadlock",      careless.catches_deadlock("return"), MARIADB),
    Row("careless deadlock and error", careless.catches_deadlock("fail no such customer"), MARIADB),
    Row("send in a savepoint",    careless.undoes_send, ALL if IS_NIGHTLY else Setup(),
        rust=NO_SAVEPOINTS),
    Row("careless task",          careless.writes_after_failure, ALL,
        rust="a task cannot outlive the borrowed transaction",
        python="a handler's own thread is invisible", spring="another thread has no transaction"),
    Row("careless refused send",  careless.catches_refused_send, ALL),
    Row("careless full queue",    careless.catches_full_queue),
    Row("careless within",        careless.commits_beside, ALL._replace(modes=("none",)),
        spring="NOT_SUPPORTED opts out"),
    Row("careless MyISAM",        careless.may_write_to_myisam, OWN_USER,
        rust=OWN_DRIVERS),
    Row("careless MyISAM unseen", careless.writes_to_myisam_unseen, MARIADB._replace(own="process", failures=2)),
    Row("careless checkpoint",    careless.leaves_checkpoints, SQLITE,
        rust=OWN_SQLITE),
]

GROUPS = [
    Row("group timeout",          groups.survives_timeout,       STRICT._replace(timeout=15)),
    Row("group crash",            groups.survives_crash,         STRICT._replace(own="process")),
    Row("group too slow",         groups.gives_up_when_late,     OWN._replace(time_factor=10)),
    Row("group lock wait",        groups.hides_lock_timeout,     OWN._replace(time_factor=10)),
    Row("group of slow calls",    groups.runs_slow_calls_singly, OWN._replace(time_factor=1)),
    Row("group of 32 MiB",        groups.limits_bytes,           OWN._replace(commit_every=16, time_factor=5_000)),
    Row("group at a stop",        groups.finishes_at_stop,       GROUP._replace(own="process", is_any_mode=True)),
    Row("group after grace",      groups.gives_back,             GROUP._replace(own="process", grace=1)),
    Row("group at max-rate",      groups.keeps_rate,             JOINED._replace(max_rate="2/s")),
    Row("group size",             groups.grows,                  GROUP),
    Row("group in strict order",  groups.grows,                  STRICT._replace(is_any_mode=True)),
    Row("group of one key",       groups.grows,                  KEYED),
    Row("group of one",           groups.runs_alone,             GROUP),
    Row("group after a failure",  groups.halves,                 STRICT._replace(is_any_mode=True)),
    Row("group beside idle ones", groups.splits_beside_idle,     JOINED._replace(concurrency=2)),
    Row("group with bad message", groups.spares_neighbours,      KEYED),
    Row("group lock timeout",     groups.limits_lock_waits,      GROUP),
    Row("group hook",             groups.calls_hook,             GROUP),
    Row("group hidden rollback",  groups.repeats_no_row,         GROUP._replace(modes=("within",))),

    Row("group error",            splits("fail no such customer"), GROUP),
    Row("group violation",        splits("sql insert into booking values ('bad')"), GROUP),
    Row("group lost session",     splits("sql call disconnect()"), GROUP),
    Row("group Reject",           splits("reject no such article"), GROUP),
    Row("group RetryAfter",       splits("retry 3600000"), GROUP),
    Row("group own receive",      splits("try-receive {queue}", "return"), GROUP),
    Row("group own commit",       splits("try-commit", "return"), GROUP,
        rust="a handler only borrows its transaction"),
    Row("group refused send",     splits("send no-such-queue lamp", "return", is_at_commit=True), GROUP),
    Row("group refused commit",   splits("sql insert into stock values (3), (3)", "return", is_at_commit=True), JOINED),

    Row("group send order",       orders_sends("send-id", "send-waiting", "send-id"), GROUP),
    Row("group savepoint",        groups.undoes_sends,           GROUP,
        rust=NO_SAVEPOINTS),
    Row("group many sends",       orders_sends(*["send-id"] * 40), JOINED),
    Row("group large sends",      orders_sends("send-id", size=200_000), GROUP._replace(modes=("none",))),

    Row("group of 0",             groups.is_refused, OWN._replace(commit_every=0)),
    Row("group of 1001",          groups.is_refused, OWN._replace(commit_every=1001)),
    Row("group with prefetch",    groups.is_refused, OWN._replace(variables=(("WORKER_PREFETCH", "4"),)),
        dotnet="the worker has no prefetch", rust="the worker has no prefetch"),
    Row("group with batch",       groups.is_refused, OWN._replace(variables=(("WORKER_BATCH", "4"),))),
]
# fmt: on

for row in GROUPS:
    row.differences.update(dict.fromkeys(("go", "spring", "adapter", "rust-coordinator"), "the worker has no groups"))
for row in CARELESS:
    row.differences["adapter"] = "the application server owns the database's connection"
for row in [*LIFECYCLE, *CARELESS, *GROUPS]:
    if "rust" in row.differences:
        row.differences["rust-coordinator"] = row.differences["rust"]
        if row.differences["rust"] not in (LATE_LIMIT, OWN_DRIVERS, OWN_SQLITE, NO_SAVEPOINTS):
            row.differences["rust-sqlx"] = row.differences["rust"]
for row in ERRORS:
    if "rust" in row.differences:
        row.differences["rust-coordinator"] = row.differences["rust"]

# fmt: off
ADAPTER_DIFFERENCES: list[tuple[str | Differs, list[str]]] = [
    (
        Differs("XA does not tell the adapter which databases are in the transaction", abandoned),
        ["check violation", "wrapped violation", "malformed number", "raised exception", "custom SQLSTATE",
         "too many rows", "value refused by driver", "caught violation", "caught after savepoint"],
    ),
    (
        Differs("the server looks a column up only in a registered resource", abandoned, databases=("mariadb",)),
        ["unknown enum label"],
    ),
    (Differs("XA does not tell the adapter why a commit has failed", abandoned), ["refused commit"]),
    ("the application server's transaction manager decides", ["undecided transaction"]),
    (
        "the application server times a bean out, and Jakarta EE cancels no call",
        ["server restart", "second timeout", "hang beside others", "hang during a stop", "timeout in order",
         "timeout at max-active", "timeout", "earlier run hangs", "waiting redelivery", "lone redelivery",
         "end of grace period"],
    ),
    ("interceptors belong to the application server", ["hook", "hook of a hung call"]),
    ("a bean runs as long as its application", [row.name for row in LIFECYCLE if row.setup.until_empty]),
]
# fmt: on
for difference, names in ADAPTER_DIFFERENCES:
    for row in [*LIFECYCLE, *ERRORS]:
        if row.name in names:
            row.differences["adapter"] = difference

# Rows run concurrently, and those that wait longest start first.
ROWS = [*LIFECYCLE, *CARELESS, *GROUPS, *ERRORS]
CELLS = [Cell(row, mode, database) for row in ROWS for database in row.setup.databases for mode in row.setup.modes]


def applies_to(language: str, cell: Cell) -> bool:
    """By day, an error's row has all modes only at PostgreSQL. Where a row has one mode, the rows take turns."""
    row, mode, database = cell
    modes = [each for each in row.setup.modes if each in MODES[language] and row.check_for(language, each, database)]
    has_one = not IS_NIGHTLY and (row.setup.is_any_mode or (row in ERRORS and database != "postgres"))
    if has_one and modes:
        return mode == modes[(ROWS.index(row) + DATABASES.index(database)) % len(modes)]
    return mode in modes
