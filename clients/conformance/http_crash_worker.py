"""The worker for `handfast crash-test --program` that commits with its database over plain HTTP.

It records its history like the Python client's `crash_worker.py`, which must be in `PYTHONPATH`.
"""

import contextlib
import json
import os
import signal
import sys
import threading
import time
from typing import Any

from crash_worker import SENT_BY, TEST, Witness, connect, crc32c, stop
from http_driver import DATABASE_ERRORS, Json, ProgramError, Server, Transaction, run

# A killed worker's message stays locked for this long, because HTTP has no session that could end.
TIMEOUT = 3


def told(order: Json, **by: str) -> Json:
    return {"key": order["correlation_id"], "digest": crc32c(order["body"].encode()), **by}


def book(tx: Transaction, order: Json, db: Any, sign: str, witness: Witness) -> None:
    enlisted = tx.post("enlist?resource=ledger")
    tx.execute, tx.send_sql = lambda sql: run(db, sql), enlisted["send"]
    for sql in enlisted["sql"]:
        run(db, sql)
    row, given = {"key": order["correlation_id"], "by": tx.id}, json.loads(order["body"])
    witness.tell("invoke", "write", tx.id, resource="ledger", row=row)
    values = f"values ({sign}, {sign})"
    run(db, f"insert into {TEST['table']} (message, transaction_id) {values}", [*row.values()])
    run(db, f"insert into {TEST['orders']} (id, amount) {values}", [given["id"], given.get("amount")])
    witness.tell("ok", "write", tx.id, resource="ledger", row=row)
    witness.tell("invoke", "send", tx.id, queue="shipments", message=told(order, by=tx.id))
    path, body = f"/transactions/{tx.id}/messages?queue=shipments&{tx.write_row()}", order["body"].encode()
    tx.server.request("POST", path, body, Handfast_Correlation_Id=row["key"], Handfast_Header=f"{SENT_BY}={tx.id}")
    witness.tell("ok", "send", tx.id, queue="shipments", message=told(order, by=tx.id))


def turn(server: Server, db: Any, sign: str, witness: Witness) -> bool:
    """Handles one order. Returns whether there was one."""
    tx = Transaction(server, server.request("POST", f"/transactions?timeout={TIMEOUT}s")[1])
    witness.tell("ok", "begin", tx.id)
    witness.tell("invoke", "receive", tx.id, queue="orders", message=None)
    order, _ = server.request("POST", "/queues/orders/receive?wait=1s", Handfast_Transaction=tx.id)
    witness.tell("ok", "receive", tx.id, queue="orders", message=order and told(order))
    if not order:
        tx.close()
        return False
    is_committing = False
    try:
        book(tx, order, db, sign, witness)
        witness.tell("invoke", "commit", tx.id)
        is_committing = True
        for sql in (*tx.post("prepare")["sql"], "COMMIT"):
            run(db, sql)
        tx.post("commit")
    except ProgramError as error:
        witness.tell("unknown", "commit", tx.id) if is_committing else witness.tell("invoke", "rollback", tx.id)
        with contextlib.suppress(*DATABASE_ERRORS):
            db.rollback()
        tx.roll_back("message" if error.blame == "message" else "outage", str(error))
        raise
    witness.tell("ok", "commit", tx.id)
    return True


def is_empty(server: Server) -> bool:
    """An empty receive does not show this, because a message can be locked, in doubt or waiting for a retry."""
    queue, _ = server.request("GET", "/queues/orders")
    return not (queue["messages"] or queue["locked"] or queue["in_doubt"])


def work(worker: int) -> None:
    server, witness = Server(os.environ["HANDFAST_SERVER"]), Witness(worker)
    while not stop.is_set():
        try:
            db, sign = connect()
            with contextlib.closing(db):
                while not stop.is_set():
                    if not turn(server, db, sign, witness) and TEST["until_empty"] and is_empty(server):
                        return
        except (ProgramError, *DATABASE_ERRORS) as error:
            print(error, file=sys.stderr, flush=True)
            time.sleep(0.02)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    threads = [threading.Thread(target=work, args=(worker,)) for worker in range(1, TEST["workers"] + 1)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
