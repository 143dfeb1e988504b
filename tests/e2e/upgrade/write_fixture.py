#!/usr/bin/env python3
"""Writes a data directory with every kind of store record, as a fixture for the tests in mod.rs.

Usage: write_fixture.py PROGRAMS levelN-COMMIT.tar.gz

PROGRAMS is a directory with `handfast` and `handfast-coordinator`. The script needs PostgreSQL, libfaketime, `ip` and
`unshare`. It runs in namespaces of its own, so the archive has no name or path of the host. The finished directory
connects to no port: its remote and the other machine have no address, and its databases are at missing paths.
Its issuers are at port 0, where nothing can listen.
"""

import contextlib
import json
import os
import re
import shlex
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "clients/python/src"))
import handfast
from handfast._io import run
from handfast._sends import Sends

ROOT = Path("/mnt/handfast-fixture")
POSTGRES = f"postgres://app@{str(ROOT).replace('/', '%2F')}/postgres"
# The servers' clocks are this many days behind, so that even a new fixture is older than most retention periods.
AGE = 100

DEFINITIONS = """
groups = ["clerks"]
queues.defined = { max-attempts = 3, quota = "1GiB", permissions.clerks = ["WriteMessage"] }
"""
TRIGGER = """
queue = "payments"
database = { resource = "bank", statements = ["create table payment (id int)"] }
send = { queue = "receipts", key = ":account" }
"""

# The commands whose output the tests compare, besides those for each queue.
SHOWN = """
queue list, queue find, queue subscriptions news@berlin, dead-letter groups, transaction list, resource list, audit,
user list, user rights, user signing-keys, remote list, directory show, machine list, site list, issuer list
"""
# Fields that depend on the moment or on the program, or that are text for people, as COMMAND/FIELD/FIELD.
UNSTABLE = re.compile(
    r"(_seconds|/problem|/suggestion|/began_at|/branches/(state|error)|/outbox/(waiting_ms|error)"
    r"|remote list/(state|events|queues/reason)|machine list/(published_at|version|connection))$"
)

# An open transaction rolls back when its objects are collected.
kept_open = []


def shell(line):
    subprocess.run(line, shell=True, check=True, stdout=subprocess.DEVNULL)


def until(holds):
    end = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.2)


def environment(age=AGE, **variables):
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    clock = {"FAKETIME": f"-{age}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
    return {"PATH": os.environ["PATH"], "HOME": str(ROOT), "LD_PRELOAD": str(library), **clock, **variables}


class Server:
    def __init__(self, command, port):
        self.command, self.url = f"{command} --listen 127.0.0.1:{port}", f"http://127.0.0.1:{port}"

    def start(self, **variables):
        env = environment(RUST_LOG="error", **variables)
        self.process = subprocess.Popen(self.command.split(), env=env, stdout=subprocess.PIPE)
        assert self.process.stdout.readline().startswith(b"listening")
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def spawn(self, line, **variables):
        env = environment(HANDFAST_SERVER=self.url, **variables)
        return subprocess.Popen(["handfast", *shlex.split(line)], env=env, stdout=subprocess.PIPE, text=True)

    def run(self, lines, code=0, **variables):
        """Runs each line as a command, and returns the output of the last."""
        for line in lines.strip().splitlines():
            process = self.spawn(line, **variables)
            output = process.communicate()[0]
            assert process.returncode == code, line
        return output

    def json(self, line):
        return json.loads(self.run(f"{line} --output json"))

    def wait_for(self, queue, messages):
        until(lambda: self.json(f"queue show {queue}")["messages"] == messages)


def add_sqlite(hq, name):
    db = sqlite3.connect(f"{name}.db")
    db.execute("create table booking (body text)")
    hq.run(f"resource add {name} --sqlite {name}.db")
    return db


def book(hf, db):
    with hf.transaction() as tx:
        tx.join("ledger", db)
        db.execute("insert into booking values ('booked')")
        tx.send("defined", "booked")


def write_history(hq):
    """Leaves a restore (F6, CA, CB), an old outcome (C5), a repaired clock (F4) and tables (C9). Returns `ledger`."""
    hq.start(age=AGE + 2)
    until(lambda: "defined" in hq.run("queue list"))
    add_sqlite(hq, "adopted").close()
    hq.run(f"queue set defined --max-attempts 4\nbackup {ROOT}/restored")
    hq.kill()
    shutil.rmtree("data")
    os.rename("restored", "data")
    hq.start(age=AGE + 2)
    hq.run("resource adopt adopted --if-complete")
    ledger = add_sqlite(hq, "ledger")
    book(handfast.connect(hq.url), ledger)
    ledger.execute("drop table handfast_outcome")
    hq.run("resource repair ledger")
    for age in (AGE - 1, AGE):
        time.sleep(3)
        hq.kill()
        Path("data/clock").unlink()
        hq.start(age=age)
    hq.run("clock repair")
    return ledger


def write_copy(hq, hf):
    """Leaves a lost commit with its loss row, and a commit at a copy of the database (C6)."""
    db = add_sqlite(hq, "moved")

    def commit(file):
        with hf.transaction() as tx, contextlib.closing(sqlite3.connect(file)) as own:
            # The script would recognise a copy by its path.
            own.execute(f"create temp view pragma_database_list as select 'main' as name, '{ROOT}/moved.db' as file")
            tx.join("moved", own)
            tx.send("defined", "moved")
            tx.commit()

    def reports(text):
        return lambda: text in hq.run("resource list --output json")

    commit("moved.db")
    db.executescript("delete from handfast_outcome")
    until(reports("has lost"))
    until(lambda: db.execute("select count(*) from handfast_outcome").fetchone() == (2,))
    with contextlib.closing(sqlite3.connect("copy.sqlite")) as copy:
        db.backup(copy)
    threading.Thread(target=commit, args=["copy.sqlite"], daemon=True).start()
    until(reports("at a copy"))
    db.close()


def write_replay(hq, hf):
    """Leaves a confirmed loss (CC) whose replay has consumed one message of two (42 to 45), and sent more (4E)."""
    name = "restored"
    db = add_sqlite(hq, name)
    hq.run(f"queue create {name} --journal 30d\nsend {name} first\nsend {name} second\nqueue create added")

    def commit(*bodies):
        with hf.transaction() as tx:
            tx.receive(name)
            tx.join(name, db)
            db.execute("insert into booking values ('booked')")
            for body in bodies:
                tx.send("added", body, key="replayed")

    def reports(text):
        return lambda: text in next(it["problem"] for it in hq.json("resource list") if it["name"] == name)

    commit()
    commit()
    db.executescript("delete from handfast_outcome; delete from booking")
    until(reports("at least 2 commits"))
    hq.run(f"resource confirm-loss {name}")
    replay = hq.spawn(f"resource replay {name} --force")
    until(reports("Messages left: 2"))
    commit("addition")
    until(reports("Messages left: 1"))
    replay.kill()
    db.close()


def write_directory(hq):
    """Leaves D0 to D3, and a message for a machine that is down."""
    hq.run("""
        directory create former --site office
        directory leave
        directory create acme --site office
        queue publish defined
    """)
    till = Server("handfast serve --name till --data till", 1804).start()
    till.run(f"""
        directory join {hq.url} --site office
        machine address default none
        queue create sales --public
    """)
    until(lambda: "sales" in hq.run("queue find"))
    till.kill()
    hq.run("machine address default none\ndirectory invite paris --site office\nsend sales@till waiting")


def write_remote(hq, key):
    """Leaves deliveries in both directions, a refusal, an unconfirmed subscription and a backlog (2C to 30, 41)."""
    berlin = Server("handfast serve --name berlin --data berlin", 1803).start(HANDFAST_PASSWORD_HQ=key)
    berlin.run(f"queue create parcels\nqueue create news --topic\nremote add hq {hq.url}")
    hq.run(f"""
        queue create answers
        remote add berlin {berlin.url}
        send parcels@berlin delivered --response-queue answers --wait-reached 30s
        subscribe news@berlin answers
    """)
    berlin.run("send answers@hq answer --wait-reached 30s\nsend missing@hq refused")
    berlin.wait_for("dead-letter", 1)
    hq.wait_for("news@berlin", 0)
    hq.run("remote pause berlin\nremote adopt berlin\nremote add berlin\nsend parcels@berlin waiting")
    berlin.kill()


def write_attachment(hq):
    """Leaves the attachment and the user of a standalone coordinator (F2, 65)."""
    key = hq.json("user add coordinator")["key"]
    hq.run("user grant coordinator Coordinate")
    coordinator = Server("handfast-coordinator serve --data coordinator", 1802).start(HANDFAST_PASSWORD_HQ=key)
    coordinator.run(f"resource add hq --service {hq.url}\nresource test hq")
    coordinator.kill()


def write_decision(hq):
    """Leaves a commit that PostgreSQL has not acknowledged, with its held send and key (C2, F3, 27, 35, 48, 49)."""
    # PostgreSQL refuses to run as root.
    postgres = f"unshare --map-user=1 --map-group=1 {max(Path('/usr/lib/postgresql').glob('*/bin'))}"
    shell(f"{postgres}/initdb --no-sync --auth trust --username app postgres")
    shell(f"{postgres}/pg_ctl -D postgres -o '-k {ROOT} -c max_prepared_transactions=10' start")
    hq.run(f"""
        resource add bank --postgres {POSTGRES} --two-phase
        queue create payments --order key
        queue create receipts --order key
        send payments '{{"account":"account"}}' --key account
    """)
    hq.kill()
    hq.start(HANDFAST_CRASH_AT="applied/decide")
    Path("trigger.toml").write_text(TRIGGER)
    trigger = hq.spawn("trigger run trigger.toml")
    hq.process.wait(60)
    trigger.kill()
    shell(f"{postgres}/pg_ctl -D postgres stop")
    hq.start()
    hq.run("send payments next --key account\nsend receipts later --key account")


def write_part(hq, hf, part):
    """Leaves a user, queues and branches that are named after the part."""
    key = hq.json(f"user add {part} --group clerks --label till")["key"]
    Path(f"{part}.api-key").write_text(key)
    hq.run(f"""
        keypair create {part}
        user signing-key {part} {part}.pub
        user certificate {part} CN={part}
        user certificate {part} CN=revoked-{part}
        user certificate --remove {part} CN=revoked-{part}
        queue create {part}-signed --require signed --audit refused
        send {part}-signed signed --sign {part}.key
        queue create {part}-failed
        queue create {part}-orders --journal 30d --retry 1ms
        queue owner {part}-orders {part}
        queue grant {part}-failed {part} WriteMessage
        send {part}-orders once --once {part} --ttbr 7d --label first --header region=emea --correlation-id 17
        send {part}-orders scheduled --after 7d
        queue create {part}-keyed --order key --max-blocked 30d --max-rate 1000000/s --max-active 64
        queue create {part}-strict --order strict
        send {part}-strict first
        send {part}-strict second
        send {part}-keyed first --key a
        send {part}-keyed second --key a
        queue create {part}-default
        send {part}-default deposit --key a --priority 1
        send {part}-default plain --priority 1
        send {part}-default withdrawal --key a --priority 7
        send {part}-default urgent --priority 6
        send {part}-default statement --key a
        send {part}-default other --key b --priority 5
        queue create {part}-prices --topic
        queue create {part}-emea
        queue create {part}-all
        subscribe {part}-prices {part}-emea --where region=apac
        subscribe {part}-prices {part}-emea --replace --selector "region = 'emea'"
        subscribe {part}-prices {part}-all
        queue create {part}-xa
    """)
    # Definitions add an issuer without a discovery (6A, 6B).
    Path("issuer.toml").write_text(f'issuers.{part} = {{ url = "http://127.0.0.1:0/{part}", audience = "handfast" }}')
    hq.run(f"definitions apply issuer.toml\nuser oidc {part} {part} 4711\nuser oidc-group clerks {part} clerk")
    hq.run(f"queue set {part}-orders --dead-letter {part}-failed", HANDFAST_KEY=key)
    hq.run(f"send {part}-signed refused", code=1, HANDFAST_KEY=key)
    hf.send(f"{part}-prices", handfast.Message("large" * 60_000, headers={"region": "emea"}))
    hf.producer(part).send(f"{part}-orders", "produced")
    for body in ("journaled", "rejected", "failed"):
        message = handfast.Message(body, priority=7, acknowledge=["receive"], acknowledge_to="answers")
        hf.send(f"{part}-orders", message)
        with hf.transaction() as tx:
            tx.receive(f"{part}-orders")
            if body == "rejected":
                tx.reject("no amount (at tasks.py:7)")
            elif body == "failed":
                tx.rollback("no stock")

    hq.run(f"""
        queue create {part}-replayed --journal 30d
        send {part}-replayed again
        receive {part}-replayed
        queue move {part}-replayed+journal {part}-replayed --discard-sends
    """)

    for state in ("committed", "forced", "prepared"):
        hf.send(f"{part}-xa", handfast.Message("request", priority=7))
        branch = hf.branch()
        branch.tpc_begin(branch.xid(7, part, state))
        branch.receive(f"{part}-xa")
        branch.send(f"{part}-xa", state, once=f"{part}-{state}")
        if state == "prepared":
            # Its commit has to leave this message out.
            for sender in (branch, hf):
                sender.send(f"{part}-xa", handfast.Message("job", priority=7), once=f"{part}-job")
            hf.receive(f"{part}-xa")
        branch.tpc_prepare()
        if state == "committed":
            branch.tpc_commit()
    hq.run(f"transaction resolve 7:{part.encode().hex()}:{b'forced'.hex()} commit --force")

    # The next start discards this temporary queue, and the staged work (28, 29) of this transaction.
    staging = hf.transaction(timeout=3600)
    tx = staging.__enter__()
    ids = [tx.send(f"{part}-orders", "x" * size) for size in [60_000] * 20 + [100_000]]
    # A rollback to a savepoint writes `DiscardStaged` in this way.
    run(tx._work.discard([Sends(None, ids[:1])]))
    kept_open.extend([staging, tx, hf.temporary_queue()])


def write_outbox(hq, part):
    """Leaves an outbox with a sent row and a dead letter (F8)."""
    name = f"{part}-outbox"
    with contextlib.closing(sqlite3.connect(f"{name}.db", isolation_level=None)) as db:
        db.executescript(hq.run("resource sql --outbox --product sqlite"))
        hq.run(f"""
            queue create {name}
            queue grant {name} {part} WriteMessage
            resource add {name} --sqlite {name}.db --outbox handfast_outbox --outbox-user {part}
        """)
        insert = "insert into handfast_outbox (id, queue, body, priority) values (?, ?, 'row', ?)"
        db.executemany(insert, [(f"{part}-unfit", name, 8), (f"{part}-sent", name, 3)])
    hq.wait_for(name, 1)


def write_orphans(hq: Server, hf: handfast.Handfast) -> None:
    """Leaves lost senders (4C), with a discarded outbox row (4D, version 2 of 44) and a repeated request (4D).

    Also leaves a row that a trigger has sent (52), and the tombstone of its message (51), each with its slot (53).
    """
    name = "orphaned"

    def request() -> None:
        with hf.transaction() as tx:
            tx.join(name, db)
            db.execute("insert into booking values ('requested')")
            tx.send(name, "repeated", once=name)

    with contextlib.closing(add_sqlite(hq, name)) as db:
        db.executescript(hq.run("resource sql --outbox --product sqlite"))
        hq.run(f"""
            queue create {name} --journal 30d
            queue grant {name} stored WriteMessage
            resource add {name} --sqlite {name}.db --outbox handfast_outbox --outbox-user stored
        """)
        db.executescript(f"insert into handfast_outbox (queue, body) values ('{name}', 'row')")
        hq.wait_for(name, 1)
        with hf.transaction() as tx:
            tx.receive(name)
            tx.join(name, db)
            db.execute("insert into booking values ('booked')")
        request()
        db.executescript("delete from handfast_outcome; delete from booking")
        until(lambda: hq.json(f"resource orphans {name}")["count"] == 2)
        request()
        hq.run(f"resource orphans {name} --discard --all")
        db.executescript("create table event (id integer primary key); insert into event values (1)")
    source = f"from.table = {{ resource = '{name}', table = 'event', key = 'id' }}"
    Path("events.toml").write_text(f"{source}\nsend.queue = 'events'")
    hq.run("queue create events\ntrigger run events.toml --until-empty\nreceive events")


def write_batch(hq: Server, hf: handfast.Handfast) -> None:
    """Leaves a batch with a lost sender (55, version 2 of 51), whose result a remote has been told to hold (54)."""
    name = "batched"
    paris = Server("handfast serve --name paris --data paris", 1804).start()
    paris.run("queue create kits")
    with contextlib.closing(add_sqlite(hq, name)) as db:
        hq.run(f"queue create {name}\nsend {name} plain\nremote add paris {paris.url}")
        with hf.transaction() as tx:
            tx.join(name, db)
            db.execute("insert into booking values ('part')")
            tx.send(name, "part")
        with hf.transaction() as tx:
            tx.receive(name)
            tx.receive(name, wait=30)
            tx.send("kits@paris", "kit")
        paris.wait_for("kits", 1)
        db.executescript("delete from handfast_outcome; delete from booking")
    until(lambda: paris.json("resource orphans handfast-remotes --no-replay")["count"] == 1)
    hq.wait_for("handfast-orphans@paris", 0)
    hq.run("remote pause paris\nremote add paris")
    paris.kill()


def begin_within(hq, hf, resource, db):
    """Receives a message, and books it in a transaction of the application (F7). Returns the open `within` block."""
    hq.run(f"queue create {resource}\nsend {resource} request")
    transaction = hf.transaction(timeout=3600)
    tx = transaction.__enter__()
    tx.receive(resource)
    within = tx.within(resource, db.execute)
    within.__enter__()
    db.execute("insert into booking values ('request')")
    tx.send(resource, "booked")
    kept_open.extend([transaction, tx, within])
    return within


def stable(value, path):
    if isinstance(value, list):
        return [stable(element, path) for element in value]
    if isinstance(value, dict):
        return {name: stable(value[name], f"{path}/{name}") for name in value if not UNSTABLE.search(f"{path}/{name}")}
    return value


def show(hq):
    lines = [line.strip() for line in SHOWN.split(",")]
    for part in ("stored", "logged"):
        lines += [f"queue rights {part}-orders", f"queue keys {part}-keyed", f"queue subscriptions {part}-prices"]
        lines += [f"peek {part}-orders+later", f"peek {part}-orders+journal", f"queue keys {part}-strict"]
    lines += [f"peek {queue['name']} --held" for queue in hq.json("queue list") if queue["messages"]]
    return {line: stable(hq.json(line.replace("peek ", "peek --places ")), line) for line in lines}


def write(archive):
    Path("definitions.toml").write_text(DEFINITIONS)
    hq = Server("handfast serve --name hq --data data --definitions definitions.toml", 1801)
    ledger = write_history(hq)
    write_directory(hq)
    key = hq.json("user add admin --administrator")["key"]
    Path("admin.api-key").write_text(key)
    write_remote(hq, key)
    write_attachment(hq)
    write_decision(hq)
    os.environ.update(HANDFAST_SERVER=hq.url, HANDFAST_KEY=key)
    hf = handfast.connect(hq.url)
    book(hf, ledger)
    write_copy(hq, handfast.connect(hq.url))
    write_replay(hq, hf)
    write_part(hq, hf, "stored")
    write_outbox(hq, "stored")
    write_orphans(hq, hf)
    write_batch(hq, hf)
    stock = add_sqlite(hq, "stock")
    begin_within(hq, hf, "stock", stock)

    # A backup flushes the store, so the entries after it are only in the log.
    hq.run(f"backup {ROOT}/flushed")
    write_part(hq, hf, "logged")
    write_outbox(hq, "logged")
    begin_within(hq, hf, "ledger", ledger).__exit__(None, None, None)
    hq.kill()
    ledger.commit()
    ledger.close()
    stock.close()

    shell("mkdir fixture && cp -a --sparse=always data definitions.toml fixture && mv *.db *.api-key fixture")
    # These files describe the host.
    shell("rm -f fixture/data/clock fixture/data/store/LOG*")
    Path("fixture/killed-at").write_text(str(int((time.time() - AGE * 86400) * 1000)))
    hq.start()
    time.sleep(3)
    Path("fixture/shown.json").write_text(json.dumps(show(hq), indent=1))
    subprocess.run(["tar", "--sparse", "--numeric-owner", "-czf", archive, "-C", "fixture", "."], check=True)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    if os.getpid() != 1:
        namespaces = ["--map-root-user", "--uts", "--net", "--pid", "--mount-proc", "--kill-child"]
        os.execvp("unshare", ["unshare", *namespaces, sys.executable, *sys.argv])
    programs, archive = (Path(argument).resolve() for argument in sys.argv[1:])
    os.environ["PATH"] = f"{programs}:{os.environ['PATH']}"
    socket.sethostname("fixture")
    shell(f"ip link set lo up && mount -t tmpfs tmpfs {ROOT.parent} && mkdir {ROOT}")
    os.chdir(ROOT)
    write(archive)
    # The servers end with this process. The open transactions must not try to finish.
    os._exit(0)
