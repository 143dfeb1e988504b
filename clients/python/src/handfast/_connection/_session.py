"""Server sessions, each on a dedicated connection, and the pool of idle sessions."""

import contextlib
import copy
import functools
import logging
import os
import re
import ssl
import sys
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar
from urllib.parse import unquote_to_bytes

from .. import _wire as wire
from .._arguments import as_text
from .._clock import monotonic
from .._io import Blocking, Broken, Io, Owner, Stream
from .._protobuf import Malformed, read_varint
from ..errors import (
    ACCESS_DENIED,
    NOT_LEADER,
    QUEUE_FULL,
    QUEUE_NOT_FOUND,
    TOO_LARGE,
    UNKNOWN,
    Lost,
    QueueFull,
    QueueNotFound,
    Refused,
    RequestError,
    Unreachable,
    Unreadable,
)
from . import _frames
from ._addresses import Address, parse
from ._batches import BatchLimits
from ._members import Members, Unavailable
from ._renewal import READ_INTERVAL, Renewal, is_renewable
from ._secret_files import KEY, KEY_FILE, access_key
from ._tls import Distrusted, Trust, is_overloaded

log = logging.getLogger("handfast")

A = TypeVar("A", bound=wire.Answer)
# The kind of answer that a request expects, or several, as for `isinstance`.
Kinds = type[A] | tuple[type[A], ...]

VERSION = 27
CLIENT = "handfast-python 0.1.4"

REFUSALS: dict[int, type[Refused]] = {QUEUE_NOT_FOUND: QueueNotFound, QUEUE_FULL: QueueFull}

# The server's heartbeat interval, unless its welcome names another.
HEARTBEAT = 10.0
# After so many missed heartbeats, the connection is considered lost.
HEARTBEATS_MISSED = 3
# A lease lasts a little longer than so many of the server's keep-alive intervals.
KEEP_ALIVES_MISSED = 3
# The interval at which a session that no caller uses reads its heartbeats.
DISCARD_INTERVAL = 60.0
# A wait that can be withdrawn checks for that at this interval.
POLL = 0.25
# How long an interrupted call waits for its response. The shorter time applies if the request may not have been sent.
SETTLED_WITHIN, SETTLED_SOON = 15.0, 2.0
# The server closes a connection that sends a larger request.
REQUEST_BYTES_MAX = 16 << 20
# The largest answer is a message whose body is not stored apart.
ANSWER_BYTES_MAX = 64 << 20
# Idle sessions that a client keeps for each event loop.
IDLE_MAX = 100


class Withdrawn(Exception):
    """The caller no longer wants the response. The request is still pending on the server."""


class Pool:
    """The idle sessions of one process and event loop. Lock-free, because a fork or finalizer could deadlock."""

    def __init__(self) -> None:
        self.idle: deque[Session] = deque()
        # These carry only express sends. A broken one stays here until its loss has been reported (Q21).
        self.express: deque[Session] = deque()
        self.exit_hook: object = None

    def taken(self) -> Iterator[Session]:
        # Other threads take sessions as well.
        with contextlib.suppress(IndexError):
            while True:
                yield self.idle.pop()

    def close_express(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self.express.pop().close()

    def close(self) -> None:
        self.close_express()
        for session in self.taken():
            session.close()


class Server:
    """The address of a server or cluster, and the idle sessions with it."""

    def __init__(self, url: str, io: Io, own_key: str | None = None) -> None:
        """`own_key` takes the place of `HANDFAST_KEY`, for a server that the application has not chosen."""
        url, addresses = parse(as_text("url", url).strip())
        self.url, _, fingerprint = url.partition("#")
        self.url_with_fingerprint, self.io = url, io
        self.members = Members(addresses, is_pinned=bool(fingerprint))
        self._trust = Trust(fingerprint) if addresses[0].scheme == "https" else None
        # The key that the server has accepted.
        self._key = ""
        self._own_key = own_key
        self._others: dict[str, Server] = {}
        self._pools: dict[Owner, Pool] = {}
        self.batch_limits = BatchLimits()
        self.signing_keys: dict[str, wire.SigningKeys] = {}
        """The server's latest answer about each signing key, by its ID."""

    def __reduce__(self) -> tuple[Any, ...]:
        """A pickle has neither sessions nor the key."""
        return Server, (self.url_with_fingerprint, self.io)

    def blocking(self) -> Server:
        """The same server with the same settings, for a caller that blocks."""
        twin = copy.copy(self)
        twin.io, twin.members, twin._trust, twin._key = Blocking(), self.members, self._trust, self._key
        return twin

    def other(self, url: str, key: str) -> Server:
        """Another queue manager, whose idle sessions are closed with those of this server."""
        if url not in self._others:
            self._others.setdefault(url, Server(url, self.io, key))
        other = self._others[url]
        if other._own_key != key:
            other._own_key = key
            other.close()  # Its idle sessions would end when their token expires.
        return other

    async def session(self) -> Session:
        for session in (await self._pool()).taken():
            if session.is_fit():
                return session
            session.close()
            self.members.note_loss()
        return await self.connect()

    async def express_session(self) -> Session:
        """Raises `Lost` if a connection that has carried express sends is gone."""
        pool = await self._pool()
        with contextlib.suppress(IndexError):
            # The sessions take turns, so that the loss of any of them is noticed.
            session = pool.express.popleft()
            if session.is_fit():
                return session
            session.close()
            self.members.note_loss()
            lost = Lost(f"the connection to {self.url} was lost, so this send was not made")
            lost.may_have_happened = False
            raise lost
        return await self.connect()

    def keep_express(self, session: Session) -> None:
        pool, is_fit = self._pools.get(session.owner), session.is_fit()
        is_surplus = pool is None or (is_fit and len(pool.express) >= IDLE_MAX)
        if is_surplus or not is_fit:
            session.close()
        if pool and not is_surplus:
            pool.express.append(session)

    def close_express(self) -> None:
        self._pools.get(self.io.owner(), Pool()).close_express()

    async def _pool(self) -> Pool:
        owner = self.io.owner()
        if owner not in self._pools:
            for other in list(self._pools):
                if other.is_gone:
                    self._pools.pop(other, Pool()).close()
            pool = self._pools.setdefault(owner, Pool())
            pool.exit_hook = await self.io.at_exit(pool.close)
        return self._pools[owner]

    async def ask(self, ask: wire.Ask, kind: type[A], within: float | None = None) -> A:
        """Sends a request that is not tied to a particular session."""
        with self.kept(await self.session()) as session:
            return await session.ask(ask, kind, within)

    async def connect(self) -> Session:
        """Connects with the key accepted earlier. A changed variable or file is used only once that key is refused.

        The token in a file comes first instead, because the earlier one expires (S41).
        """
        if self._own_key is not None:
            return await self._connect(self._own_key)
        accepted = self._key
        try:
            current = access_key() or accepted
        except Refused:
            if not accepted:
                raise
            current = accepted  # The file may be half written.
        if not accepted or current == accepted:
            return await self._connect(current)
        if not is_renewable(accepted):
            with contextlib.suppress(Refused):
                return await self._connect(accepted)
            return await self._connect(current)
        try:
            return await self._connect(current)
        except Refused as refused:
            try:
                return await self._connect(accepted)
            except Refused:
                raise refused from None
            except Unreachable as error:
                raise Unreachable(f"{refused}; with the previous key: {error}") from refused

    async def _connect(self, key: str) -> Session:
        if not re.fullmatch("[!-~]*", key):
            remedy = "set it to the key alone, as `handfast user add` printed it"
            source = KEY_FILE if os.environ.get(KEY_FILE) else KEY
            raise Refused(f"{source} has a space or another character that no key has; {remedy}", ACCESS_DENIED)
        session = await self.members.connect(self.io, functools.partial(self._open, key), has_key=bool(key))
        self._key = key
        log.debug("connected to %s", session.address.host_and_port)
        return session

    async def _open(self, key: str, address: Address, within: float) -> Session:
        trust = self._trust
        try:
            tls = await trust.context(self.io, address.host, address.port, within) if trust else None
            stream = await self.io.connect(address.host, address.port, within, tls)
        except (Distrusted, ssl.SSLCertVerificationError) as error:
            if trust:
                trust.forget_authority()
            raise Refused(f"{self.url} is not believed: {error}", ACCESS_DENIED) from error
        except OSError as error:
            remedy = "is it running? start it with: handfast serve --data DIR (or handfast-coordinator serve)"
            raise Unreachable(f"{self.url} cannot be reached: {error}; {remedy}") from error
        session = Session(self, address, stream)
        try:
            await session.open(key, within, renews=self._own_key is None and is_renewable(key))
        except Lost as error:
            raise Unreachable(str(error)) from error
        except BaseException:
            session.close()
            raise
        return session

    @contextlib.contextmanager
    def kept(self, session: Session) -> Iterator[Session]:
        """Calls `keep` after the block."""
        try:
            yield session
        finally:
            self.keep(session)

    def keep(self, session: Session) -> None:
        """Returns a session to the idle pool, or to the caller that has lent it."""
        if session.give_back:
            session.give_back()
            return
        pool = self._pools.get(session.owner)
        if pool and len(pool.idle) < IDLE_MAX and not session.owner.is_gone and session.is_fit():
            pool.idle.append(session)
        else:
            session.close()

    def close(self) -> None:
        for pool in list(self._pools.values()):
            pool.close()
        for other in list(self._others.values()):
            other.close()


@dataclass
class Call:
    """A request and its reply. The session keeps both, so that the reply outlives an interrupt of the caller."""

    ask: wire.Ask
    is_written: bool = False
    reply: wire.ServerFrame | None = None


class Session:
    """A connection to the server, used by one caller at a time."""

    def __init__(self, server: Server, address: Address, stream: Stream) -> None:
        self.server = server
        self.address = address
        self.owner = server.io.owner()
        self.welcome = wire.Welcome()
        self.give_back: Callable[[], None] | None = None
        """Set by an exclusive reader, a request or a chain, which lends its session to one transaction at a time."""
        self.reply_queue = ""
        """The temporary queue for the replies to this session's requests, once it has one."""
        self.has_joined = False
        """The server knows that this session's transactions may have a join that is not enlisted (P129)."""
        self._stream = stream
        self._next_id = 1
        self._unanswered: dict[int, Call] = {}
        self._last: Call | None = None
        self._heard = monotonic()
        self.is_closed = False

    @property
    def _heartbeat(self) -> float:
        return self.welcome.heartbeat_ms / 1000 or HEARTBEAT

    async def open(self, key: str, within: float, *, renews: bool) -> None:
        lines = [
            "GET /session HTTP/1.1",
            f"Host: {self.address.host_and_port}",
            "Connection: upgrade",
            "Upgrade: handfast",
        ]
        renews = renews and self._stream.is_private
        if renews:
            lines.append("handfast-renews: 1")
        # The API key is never sent over an insecure connection.
        if key and self._stream.is_private:
            lines.append(f"Authorization: Bearer {key}")
        request = "\r\n".join([*lines, "", ""])
        received = self._stream.received
        try:
            await self._stream.write(request.encode())
            while b"\r\n\r\n" not in received and len(received) < 8 << 10:
                if not await self._stream.read(within):
                    raise Broken("no answer in time")
        except Broken as error:
            raise Unreachable(f"{self.server.url} does not answer: {error}") from error
        head, _, _ = bytes(received).partition(b"\r\n\r\n")
        self._check_upgrade(head)
        del received[: len(head) + 4]
        welcome = await self.ask(wire.Hello(VERSION, _client_name(), strict_selectors=True), wire.Welcome, within)
        if welcome.version < VERSION:
            versions = f"it has protocol version {welcome.version}, and this client needs {VERSION}"
            raise Unreachable(f"{self.server.url} is too old: {versions}; upgrade the server")
        self.welcome = welcome
        if renews:
            self._keep_renewing(Renewal(key))

    def _keep_renewing(self, renewal: Renewal) -> None:
        """Runs in the background until the session is closed or forgotten."""
        reference = weakref.ref(self)

        def due() -> bytes | None:
            session = reference()
            if session is None or session.is_closed:
                return None
            return b"" if session.is_torn else renewal.due()

        self._stream, _ = self.server.io.write_regularly(self._stream, READ_INTERVAL, due)

    def _check_upgrade(self, head: bytes) -> None:
        status, line = head.split(b" ")[1:2], head.split(b"\r\n")[0].decode("latin-1")
        # A Handfast server reports the reason in the `grpc-message` header.
        found = re.search(rb"\r\ngrpc-message: *([^\r]*)", head, re.IGNORECASE)
        reason = unquote_to_bytes(found[1]).decode("utf-8", "replace") if found else None
        if status in ([b"401"], [b"403"]):
            raise Refused(f"{self.server.url} does not let you in: {reason or 'it gives no reason'}", ACCESS_DENIED)
        if is_overloaded(head):
            raise Unavailable(f"{self.server.url} is not available for now: {reason or repr(line)}")
        if status != [b"101"]:
            raise Unreadable(f"{self.server.url} is no Handfast server: it answered {line!r}")

    async def ask(
        self, ask: wire.Ask, kind: Kinds[A], within: float | None = None, is_wanted: Callable[[], bool] | None = None
    ) -> A:
        """Sends a request and waits for the response. Abandons the connection after `within` seconds.

        Raises `Withdrawn` once `is_wanted` returns false.
        """
        return await self.answer_to(await self.start(ask), kind, within, is_wanted)

    async def answer_to(
        self, call: Call, kind: Kinds[A], within: float | None = None, is_wanted: Callable[[], bool] | None = None
    ) -> A:
        """The second half of `ask`, for a caller that has done other work since `start`."""
        if not await self._wait(call, within, is_wanted):
            raise self._lost("no answer in time")
        answer = self._answer(call)
        if isinstance(answer, wire.Refusal):
            raise self._refusal(answer)
        if not isinstance(answer, kind):
            raise self._unreadable(f"it answered {type(call.ask).__name__} with something else")
        return answer

    async def tell(self, ask: wire.Ask) -> None:
        """Sends a request whose response nobody waits for. The session's later requests are handled after it."""
        await self.start(ask)
        del self._unanswered[self._next_id - 1]

    def _refusal(self, refusal: wire.Refusal) -> RequestError:
        """To callers, the end of a leader's epoch looks like a lost connection (P74)."""
        if refusal.code not in (NOT_LEADER, UNKNOWN) or not self.server.members.is_cluster:
            return REFUSALS.get(refusal.code, Refused)(refusal.text, refusal.code)
        lost = self._lost(refusal.text)
        if refusal.code == UNKNOWN and self.welcome.version:
            return lost
        return Unavailable(f"{self.server.url} is not available for now: {refusal.text}")

    def end_with(self, holder: object, stop: Callable[[], None]) -> weakref.finalize[[], object]:
        """Calls `stop` and closes the session when `holder` is collected, except in a forked process."""

        def end() -> None:
            if self.owner.process == os.getpid():
                stop()
                self.close()

        return weakref.finalize(holder, end)

    def keep_alive(self) -> Callable[[], None]:
        """Renews the session's leases in the background (P23), until the returned function is called."""
        seconds, request = self.welcome.keep_alive_ms / 1000, _frames.request(0, wire.KeepAlive())
        renewed = monotonic()

        def renewal() -> bytes | None:
            nonlocal renewed
            if self.is_closed:
                return None
            if monotonic() - renewed >= KEEP_ALIVES_MISSED * seconds:
                self.close()  # The process stood still, and another reader may have the queue.
                return None
            if self.is_torn:
                return b""
            renewed = monotonic()
            return request

        self._stream, stop = self.server.io.write_regularly(self._stream, seconds / KEEP_ALIVES_MISSED, renewal)
        return stop

    def discard_heartbeats(self) -> Callable[[], None]:
        """Reads in the background until the returned function is called, for a session that makes no more requests.

        Unread heartbeats would fill the socket's buffer, and the server would then end the connection.
        """

        def discard() -> bytes | None:
            self._stream.received.clear()
            return b"" if self.is_open else None

        self._stream, stop = self.server.io.write_regularly(self._stream, DISCARD_INTERVAL, discard)
        return stop

    @property
    def is_open(self) -> bool:
        return not self.is_closed and self._stream.is_open()

    def has_sent(self, ask: wire.Ask) -> bool:
        """Whether `ask` is the most recent request and may have been sent."""
        return self._last is not None and self._last.ask is ask

    def late_answer(self, ask: wire.Ask) -> wire.Answer | None:
        """The answer to the last request, whose caller was interrupted. `None` if it has not come."""
        with contextlib.suppress(RequestError):
            return self._answer(self._last) if self._last and self._last.ask is ask else None
        return None

    async def settle(self) -> None:
        """Waits a while for the answer to the last request."""
        if self._last and not self.is_closed:
            with contextlib.suppress(RequestError):
                await self._wait(self._last, SETTLED_WITHIN if self._last.is_written else SETTLED_SOON)

    async def settle_receive(self, ask: wire.Receive | wire.ReceiveMany) -> None:
        """Waits for the answer to a receive if that is on its way, and returns soon if the receive waits for a message.

        The server handles a session's requests in their order, so the answer to any later one tells which it is.
        """
        receive = self._last
        if receive is None or receive.ask is not ask or receive.reply or self.is_torn:
            await self.settle()
            return
        with contextlib.suppress(RequestError):
            await self._wait(await self.start(wire.ShowQueue(ask.queue)), SETTLED_SOON)
        self._last = receive

    @property
    def is_torn(self) -> bool:
        """Whether an interrupted write may have left a partial request, which makes the connection unusable."""
        return bool(self._unanswered) and not all(call.is_written for call in list(self._unanswered.values()))

    async def start(self, ask: wire.Ask) -> Call:
        """Sends a request, and does not wait for its response."""
        if self.is_closed or self.is_torn:
            raise Unreachable(f"the connection to {self.server.url} was lost before")
        request_id = self._next_id
        self._next_id += 1
        request = _frames.request(request_id, ask)
        if len(request) > REQUEST_BYTES_MAX:
            size = f"{len(request)} bytes, and the limit is {REQUEST_BYTES_MAX}"
            raise Refused(f"the request is too large: it has {size}; send fewer messages at a time", TOO_LARGE)
        call = self._last = self._unanswered[request_id] = Call(ask)
        try:
            await self._stream.write(request)
        except Broken as error:
            raise self._lost(error) from error
        call.is_written = True
        return call

    async def _wait(self, call: Call, within: float | None, is_wanted: Callable[[], bool] | None = None) -> bool:
        """Reads until the call has its reply. Returns false if `within` seconds pass before."""
        self._heard = monotonic()
        until = float("inf") if within is None else self._heard + within
        # Only the waits count, because a caller that stands still does not read the server's heartbeats.
        silence = 0.0
        while True:
            self._take()
            if call.reply:
                return True
            if is_wanted and not is_wanted():
                raise Withdrawn
            seconds = min(POLL if is_wanted else HEARTBEAT, self._heartbeat, until - monotonic())
            try:
                has_read = await self._stream.read(seconds)
            except Broken as error:
                raise self._lost(error) from error
            silence = 0.0 if has_read else silence + seconds
            if has_read:
                self._heard = monotonic()
            elif monotonic() >= until:
                return False
            elif silence >= HEARTBEATS_MISSED * self._heartbeat:
                raise self._lost("no answer in time")

    def _take(self) -> None:
        """Dispatches complete replies to their calls. A message without frames is a heartbeat."""
        received = self._stream.received
        try:
            while received:
                try:
                    length, begin = read_varint(received, 0)
                except IndexError:
                    return
                if length > ANSWER_BYTES_MAX:
                    raise Malformed(f"it sent a message of {length} bytes")
                if len(received) < begin + length:
                    return
                for frame in wire.ServerFrames.decode(bytes(received[begin : begin + length])).frames:
                    if frame.id in self._unanswered:
                        self._unanswered[frame.id].reply = frame
                        del self._unanswered[frame.id]
                del received[: begin + length]
        except (ValueError, IndexError) as error:
            raise self._unreadable(str(error)) from error

    def _answer(self, call: Call) -> wire.Answer | None:
        try:
            return _frames.answer(call.reply) if call.reply else None
        except (ValueError, IndexError) as error:
            raise self._unreadable(str(error)) from error

    def is_fit(self) -> bool:
        """Whether the session can be reused. Heartbeats accumulate while it is idle, because nothing reads them."""
        # An idle session does not hold on to the bodies of its last request.
        self._last = None
        if self._unanswered or not self.is_open:
            return False
        # A heartbeat is one byte.
        heard_until = self._heard + self._heartbeat * len(self._stream.received)
        return monotonic() - heard_until < HEARTBEATS_MISSED * self._heartbeat

    def close(self) -> None:
        """The server rolls back what this session has begun and not ended, and counts its messages as abandoned."""
        self.is_closed = True
        self._stream.close()

    def _lost(self, reason: object) -> RequestError:
        self.close()
        self.server.members.note_loss()
        log.info("the connection to %s was lost: %s", self.address.host_and_port, reason)
        return Lost(f"the connection to {self.server.url} was lost before the answer came: {reason}")

    def _unreadable(self, what: str) -> RequestError:
        self.close()
        return Unreadable(
            f"{self.server.url} answered what this client cannot read: {what}; update the package handfast"
        )


def _client_name() -> str:
    """Lets an operator find the process behind a connection."""
    script, *_ = getattr(sys, "argv", None) or [""]
    program = os.path.basename(script.removesuffix(f"{os.sep}__main__.py")).encode(errors="replace").decode()
    return f"{CLIENT} ({program[:100] or 'python'}, pid {os.getpid()})"
