"""Checks that one trace spans HTTP, a trigger, a remote, a topic and each client. `.ci/traces.sh` runs it.

Each argument is NAME=COMMAND, for a program that forwards a message between the two queues that it gets as arguments.
It exports its spans to Jaeger, or prints the trace, the id, the parent and the name of each.
"""

import contextlib
import json
import os
import shlex
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

PROGRAM = os.environ["HANDFAST_PROGRAM"]
TRACE, ROOT = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"


class Span(NamedTuple):
    trace: str
    id: str
    parent: str
    name: str


@contextlib.contextmanager
def jaeger() -> Iterator[str]:
    """Starts the collector of all later programs, and yields the URL of its query API."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        otlp, query = (f"127.0.0.1:{free.getsockname()[1]}" for free in (one, other))
    command = [os.environ["JAEGER"], "--config", str(Path(__file__).with_name("jaeger.yaml"))]
    environment = {"OTLP_ADDRESS": otlp, "QUERY_ADDRESS": query, "OTEL_TRACES_SAMPLER": "always_off"}
    with subprocess.Popen(command, env=environment) as process:
        try:
            # The receiver starts last.
            retried = ["--retry", "60", "--retry-delay", "1", "--retry-connrefused"]
            subprocess.run(["curl", "--silent", "--output", os.devnull, *retried, otlp], check=True)
            os.environ["OTEL_EXPORTER_OTLP_ENDPOINT"] = f"http://{otlp}"
            yield f"http://{query}/api"
        finally:
            process.terminate()


def exported(api: str, service: str) -> Iterator[Span]:
    with urllib.request.urlopen(f"{api}/traces?service={service}") as response:
        traces = json.load(response)["data"]
    for trace in traces:
        for span in trace["spans"]:
            if trace["processes"][span["processID"]]["serviceName"] == service:
                # The parent comes first. If the span also links to it, Jaeger gives it the type of a link.
                parents = (reference["spanID"] for reference in span["references"])
                yield Span(span["traceID"], span["spanID"], next(parents, ""), span["operationName"])


@contextlib.contextmanager
def server(name: str) -> Iterator[str]:
    command = [PROGRAM, "serve", "--name", name, "--data", name, "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            yield process.stdout.readline().split()[2]
        finally:
            process.terminate()


def run(url: str, *command: str) -> str:
    environment = {**os.environ, "HANDFAST_SERVER": url}
    return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True, timeout=300).stdout


def hop(api: str, name: str, parent: str, url: str, *command: str) -> str:
    """Runs a program whose message comes from the span `parent`, and returns the id of the span that sends it on."""
    printed = run(url, "env", f"OTEL_SERVICE_NAME={name}", *command).splitlines()
    spans = list(exported(api, name)) + [Span(*line.split(" ", 3)) for line in printed if name != "trigger"]
    print(f"{name}: {', '.join(span.name for span in spans)}")
    # The agent's names end with the operation, and it calls a send `publish`.
    sends = [span for span in spans if {"send", "publish"} & set(span.name.split())]
    processes = [span for span in spans if "process" in span.name.split()]
    commits = [span for span in spans if span.name == "commit"]
    # A Java transaction has no span of its own. No operation has two spans, also under the agent.
    assert (len(processes), len(sends), len(commits)) == (int(name != "java"), 1, 1), spans
    assert len(spans) <= len(processes + sends + commits) + 1, spans
    for process in processes:
        assert (process.trace, process.parent) == (TRACE, parent), spans
        parent = process.id
    assert all((span.trace, span.parent) == (TRACE, parent) for span in sends + commits), spans
    return sends[0].id


def main(programs: dict[str, str]) -> None:
    queues = [*programs, "done"]
    with jaeger() as api, server("shop") as shop, server("plant") as plant:
        for line in ["events --topic", *queues]:
            run(plant, PROGRAM, "queue", "create", *line.split())
        run(plant, PROGRAM, "subscribe", "events", queues[0])
        run(shop, PROGRAM, "queue", "create", "orders")
        run(shop, PROGRAM, "remote", "add", "plant", plant)
        headers = {"traceparent": f"00-{TRACE}-{ROOT}-01", "tracestate": "shop=1", "Content-Type": "text/plain"}
        urllib.request.urlopen(urllib.request.Request(f"{shop}/v1/queues/orders/messages", b"tea", headers)).close()
        Path("trigger.toml").write_text("queue = 'orders'\nsend.queue = 'events@plant'\n")
        parent = hop(api, "trigger", ROOT, shop, PROGRAM, "trigger", "run", "trigger.toml", "--until-empty")
        deadline = time.monotonic() + 60
        while "tea" not in run(plant, PROGRAM, "peek", queues[0], "--output", "json"):
            assert time.monotonic() < deadline, "the message has not arrived at the remote"
            time.sleep(0.1)
        for (name, command), destination in zip(programs.items(), queues[1:], strict=False):
            parent = hop(api, name, parent, plant, *shlex.split(command), name, destination)
        last = run(plant, PROGRAM, "peek", "done", "--output", "json")
        assert f"00-{TRACE}-{parent}-" in last, last
        assert "shop=1" in last, last


if __name__ == "__main__":
    main(dict(argument.split("=", 1) for argument in sys.argv[1:]))
