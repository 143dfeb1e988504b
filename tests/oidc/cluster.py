"""A cluster of three members, and a reverse proxy that serves one of them below a prefix."""

import json
import os
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from subprocess import PIPE
from typing import Any

from providers import until

PROGRAM = os.environ["HANDFAST_PROGRAM"]
PREFIX = "/handfast"


class Cluster:
    def __init__(self) -> None:
        self.processes: list[subprocess.Popen[str]] = []
        self.members: dict[str, subprocess.Popen[str]] = {}

    def start(self, directory: Path) -> None:
        self.secrets = directory / "secrets"
        self.secrets.mkdir()
        environment = {**os.environ, "HANDFAST_SECRETS": str(self.secrets)}
        for name in "abc":
            command = [PROGRAM, "serve", "--data", name, "--member-name", name, "--listen", "127.0.0.1:0"]
            # A busy host must not cause elections.
            command += ["--election-timeout", "2s"]
            join = ["--join", next(iter(self.members))] if self.members else []
            process = subprocess.Popen([*command, *join], cwd=directory, env=environment, stdout=PIPE, text=True)
            self.processes.append(process)
            assert process.stdout
            self.members[process.stdout.readline().split()[2].removeprefix("http://")] = process
        until("all members vote", lambda: all(map(self.shows_all_voting, self.members)))

    def shows_all_voting(self, address: str) -> bool:
        """A follower answers from the leader's last report, which can be older than the last promotion."""
        roles = [member["role"] for member in self.run(f"--server http://{address} member list")]
        return sorted(roles) == ["follower", "follower", "leader"]

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def spawn(self, line: str, **variables: str) -> subprocess.Popen[str]:
        environment = {**os.environ, "HANDFAST_SERVER": "http://" + ",".join(self.members), **variables}
        process = subprocess.Popen([PROGRAM, *line.split()], env=environment, stdin=PIPE, stdout=PIPE, text=True)
        self.processes.append(process)
        return process

    def run(self, line: str, stdin: str = "") -> Any:
        """Runs a command as the local administrator, and returns its JSON."""
        process = self.spawn(f"{line} --output json")
        output, _ = process.communicate(stdin)
        if process.returncode != 0:
            raise ChildProcessError(line)
        return json.loads(output)

    def with_role(self, role: str) -> list[str]:
        return [member["address"] for member in self.run("member list") if member["role"] == role]

    def status_with(self, token: str) -> set[int]:
        """Returns the statuses with which the members themselves answer a request with this token."""
        statuses = set()
        for address in self.members:
            with closing(HTTPConnection(address)) as connection:
                connection.request("GET", "/metrics", headers={"authorization": f"Bearer {token}"})
                statuses.add(connection.getresponse().status)
        return statuses


def proxy_to(address: str) -> ThreadingHTTPServer:
    """Like nginx in the console's manual, the proxy keeps `Host` and does not tell the server its prefix."""

    class Handler(BaseHTTPRequestHandler):
        def relay(self) -> None:
            if not self.path.startswith(PREFIX):
                self.send_error(404)
                return
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            with closing(HTTPConnection(address)) as connection:
                connection.request(self.command, self.path.removeprefix(PREFIX), body, dict(self.headers))
                response = connection.getresponse()
                self.send_response_only(response.status)
                for name, value in response.getheaders():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(response.read())

        def do_GET(self) -> None:
            self.relay()

        def do_POST(self) -> None:
            self.relay()

    return ThreadingHTTPServer(("127.0.0.1", 0), Handler)
