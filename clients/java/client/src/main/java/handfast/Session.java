package handfast;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.lang.ref.Cleaner;
import java.net.URLDecoder;
import java.net.UnknownHostException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A session with the server, on a connection of its own. One caller at a time uses it. */
final class Session {
    static final int VERSION = 27;
    /** How long a request that the server answers at once may take. */
    static final long ANSWERED_WITHIN = 60_000;
    /** How long a request is waited for or repeated after a failure. This allows for a restart of the server. */
    static final long PATIENCE = 15_000;

    private static final String CLIENT =
        "handfast-java 0.1.4 (" + program() + ", pid " + ProcessHandle.current().pid() + ")";
    private static final long HEARTBEAT_MS = 10_000;
    private static final int HEARTBEATS_MISSED = 3;
    /** The server closes a connection that sends a larger request. */
    private static final int REQUEST_BYTES_MAX = 16 << 20;
    private static final int ANSWER_BYTES_MAX = 64 << 20;
    private static final int HEAD_BYTES_MAX = 8 << 10;
    private static final Pattern REASON = Pattern.compile("(?i)\r\ngrpc-message: *([^\r]*)");
    private static final Cleaner CLEANER = Cleaner.create();

    /** A request that has been sent. */
    static final class Call {
        private final Ask ask;
        private final long id;
        private Fields answer;

        private Call(Ask ask, long id) {
            this.ask = ask;
            this.id = id;
        }

        /** Returns the response or refusal, or null if none has been read yet. */
        Fields answerSoFar() {
            return answer;
        }
    }

    private final Server server;
    private final Address address;
    private final Link link;
    private final Cleaner.Cleanable closer;
    private final List<Call> unanswered = new ArrayList<>();
    private Fields welcome = new Fields(new byte[0]);
    private long nextId = 1;
    private long heardAt = Clock.now();
    private String replyQueue;
    /** The {@code ClientFrames} that wait for the next request, or null. */
    private Encoder deferred;
    private volatile boolean closed;

    Session(Server server, Address address, Link link) {
        this.server = server;
        this.address = address;
        this.link = link;
        closer = CLEANER.register(this, link::close);
    }

    /** Returns the main class or the name of the jar, without the arguments, which may have secrets. */
    private static String program() {
        String main = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
        return main.replaceFirst("^.*[/\\\\]", "");
    }

    /** Upgrades the connection, and checks its version. {@code renews}: the key is a token from the key file. */
    void open(String key, boolean renews, long withinMs) throws IOException {
        // The key is never sent where others can read it.
        String authorization = key.isEmpty() || !link.isPrivate() ? "" : "Authorization: Bearer " + key + "\r\n";
        link.write(ISO_8859_1.encode("GET /session HTTP/1.1\r\nHost: " + address
            + "\r\nConnection: upgrade\r\nUpgrade: handfast\r\n" + authorization
            + (renews ? "handfast-renews: 1\r\n" : "") + "\r\n"));
        long until = Clock.now() + withinMs;
        String response = "";
        while (!response.contains("\r\n\r\n") && response.length() < HEAD_BYTES_MAX) {
            response = link.readText(until);
        }
        String head = response.split("\r\n\r\n", 2)[0];
        checkUpgrade(head);
        link.consume(Math.min(response.length(), head.length() + 4));
        Encoder hello = new Encoder().number(Wire.Hello.VERSION, VERSION).text(Wire.Hello.CLIENT, CLIENT)
            .flag(Wire.Hello.STRICT_SELECTORS, server.hasStrictSelectors());
        welcome = ask(Ask.HELLO, hello, withinMs);
        if (version() < VERSION) {
            throw new UnreachableException(server + " is too old: it has protocol version " + version()
                + ", and this client needs " + VERSION + "; upgrade the server", null);
        }
        if (renews && link.isPrivate()) {
            Renewal.start(link, key);
        }
    }

    private void checkUpgrade(String head) {
        String line = head.lines().findFirst().orElse("");
        Matcher found = REASON.matcher(head);
        String reason = found.find() ? unescape(found.group(1)) : line;
        if (line.matches("HTTP\\S* 40[13].*")) {
            throw new RefusedException(RefusedException.ACCESS_DENIED, server + " does not let you in: " + reason);
        }
        if (isOverloaded(line)) {
            throw unavailable(reason);
        }
        if (!line.matches("HTTP\\S* 101.*")) {
            throw new UnreadableException(server + " is no Handfast server: it answered '" + line + "'");
        }
    }

    static String unescape(String text) {
        try {
            return URLDecoder.decode(text.replace("+", "%2B"), UTF_8);
        } catch (IllegalArgumentException notEscaped) {
            return text;
        }
    }

    /** Returns whether an HTTP response says that the server, or a proxy before it, may serve the request later. */
    static boolean isOverloaded(String response) {
        return response.matches("(?s)HTTP\\S* (429|50[234]).*");
    }

    Server server() {
        return server;
    }

    Address address() {
        return address;
    }

    Fields welcome() {
        return welcome;
    }

    byte[] managerId() {
        return welcome.bytes(Wire.Welcome.MANAGER_ID);
    }

    private long version() {
        return welcome.number(Wire.Welcome.VERSION);
    }

    /** Returns the temporary queue for the replies to this session's requests, and creates it at first. */
    String replyQueue() {
        if (replyQueue == null) {
            replyQueue = TemporaryQueue.create(this, Map.of("order", "correlation"));
        }
        return replyQueue;
    }

    Fields ask(Ask ask, Encoder request) {
        return ask(ask, request, Clock.FOREVER);
    }

    /** Gives up the connection if the response takes longer. */
    Fields ask(Ask ask, Encoder request, long withinMs) {
        return answer(start(ask, request), withinMs);
    }

    /**
     * Asks for something that the server may wait for. Returns null, and leaves the request pending, once the thread is
     * interrupted or {@code wanted} is false. Whoever changes that calls {@link #wake}.
     */
    Fields askWhile(Ask ask, Encoder request, long withinMs, BooleanSupplier wanted) {
        Call call = start(ask, request);
        return await(call, withinMs, wanted) ? result(call) : null;
    }

    /** The same for a receive, which the server is told to stop. */
    Fields receiveWhile(Ask ask, Encoder request, BooleanSupplier wanted) {
        Call call = start(ask, request);
        if (await(call, Clock.FOREVER, wanted)) {
            return result(call);
        }
        try {
            ask(Ask.STOP_WAITING, new Encoder().number(Wire.StopWaiting.REQUEST, call.id), PATIENCE);
        } catch (RefusedException error) {
            // The receive could still add messages to the transaction.
            throw lost(error.getMessage());
        }
        return answer(call, PATIENCE);
    }

    /** Sends a request, and does not wait for its response. */
    Call start(Ask ask, Encoder request) {
        if (closed) {
            throw new UnreachableException("the connection to " + server + " was lost before", null);
        }
        Call call = new Call(ask, nextId++);
        ByteBuffer frames = ask.frames(call.id, request).delimitedAfter(deferred);
        if (frames.remaining() > REQUEST_BYTES_MAX) {
            throw new RefusedException(RefusedException.TOO_LARGE, "the request is too large: it has "
                + frames.remaining() + " bytes, and the limit is " + REQUEST_BYTES_MAX + "; send less at a time");
        }
        deferred = null;
        unanswered.add(call);
        write(frames);
        return call;
    }

    /** Puts a request ahead of the next one, so that both take one write. */
    Call startWithNext(Ask ask, Encoder request) {
        Call call = new Call(ask, nextId++);
        deferred = ask.frames(call.id, request);
        unanswered.add(call);
        return call;
    }

    /** Renews the leases of this session (P23). Any thread may call it. */
    void keepAlive() {
        write(Ask.KEEP_ALIVE.frames(0, new Encoder()).delimited());
    }

    private void write(ByteBuffer frames) {
        try {
            link.write(frames);
        } catch (IOException error) {
            throw lost(reason(error));
        }
    }

    Fields answer(Call call, long withinMs) {
        if (!await(call, withinMs, null)) {
            throw lost("no answer in time");
        }
        return result(call);
    }

    /** Waits until a request has been answered in any way, or the connection is closed. */
    void settle(Call call) {
        try {
            answer(call, PATIENCE);
        } catch (RequestException ignored) {
            // A refusal is an answer too.
        }
    }

    /** Reads heartbeats until the connection is lost or closed, and returns why. */
    RequestException awaitLoss() {
        try {
            answer(new Call(Ask.KEEP_ALIVE, 0), Clock.FOREVER);
            return lost("the server has answered what nobody asked");
        } catch (RequestException error) {
            return error;
        }
    }

    private boolean await(Call call, long withinMs, BooleanSupplier wanted) {
        long now = Clock.now();
        long until = now + withinMs;
        // Only the waits count as silence, because a process that stands still reads no heartbeats.
        long silence = 0;
        while (call.answer == null) {
            if (now >= until || wanted != null && (Thread.currentThread().isInterrupted() || !wanted.getAsBoolean())) {
                return false;
            }
            if (silence >= HEARTBEATS_MISSED * heartbeatMs()) {
                throw lost("no answer in time");
            }
            long began = now;
            long millis = Math.min(heartbeatMs(), until - now);
            boolean heard = read(millis, wanted != null);
            now = Clock.now();
            silence = heard ? 0 : silence + Math.min(millis, now - began);
            heardAt = heard ? now : heardAt;
            dispatch();
        }
        return true;
    }

    private boolean read(long millis, boolean interruptible) {
        try {
            return link.read(millis, interruptible);
        } catch (IOException error) {
            throw lost(reason(error));
        }
    }

    /** Hands each complete response to its call. A message without frames is a heartbeat. */
    private void dispatch() {
        byte[] data = link.received().array();
        int end = link.received().position();
        int taken = 0;
        while (taken < end) {
            int at = taken;
            long length = 0;
            boolean more = true;
            for (int shift = 0; more && at < end && shift < 35; shift += 7) {
                more = data[at] < 0;
                length |= (data[at++] & 0x7FL) << shift;
            }
            if (length > ANSWER_BYTES_MAX || more && at < end) {
                throw unreadable("a message is too long");
            }
            if (more || length > end - at) {
                break;
            }
            taken = at + (int) length;
            deliver(Arrays.copyOfRange(data, at, taken));
        }
        if (taken > 0) {
            link.consume(taken);
        }
    }

    private void deliver(byte[] message) {
        try {
            for (Fields frame : new Fields(message).messages(Wire.ServerFrames.FRAMES)) {
                for (Iterator<Call> calls = unanswered.iterator(); calls.hasNext();) {
                    Call call = calls.next();
                    if (call.id == frame.number(Wire.ServerFrame.ID)) {
                        call.answer = frame.message(Wire.ServerFrame.REPLY).only();
                        calls.remove();
                    }
                }
            }
        } catch (UnreadableException error) {
            close();
            throw error;
        }
    }

    private Fields result(Call call) {
        if (call.answer.is(Wire.Reply.REFUSAL)) {
            throw refusal((int) call.answer.number(Wire.Refusal.CODE), call.answer.text(Wire.Refusal.TEXT));
        }
        if (!call.ask.isAnsweredBy(call.answer)) {
            throw unreadable("the response does not suit the request " + call.ask);
        }
        return call.answer;
    }

    /** To callers, the end of a leader's epoch looks like a lost connection (P74). */
    private RequestException refusal(int code, String text) {
        if (code != RefusedException.NOT_LEADER && code != RefusedException.UNKNOWN || !server.members().isCluster()) {
            return new RefusedException(code, text);
        }
        RequestException lost = lost(text);
        return code == RefusedException.UNKNOWN && version() > 0 ? lost : unavailable(text);
    }

    /** Returns whether an idle session can be used. Heartbeats accumulate meanwhile, at one byte each. */
    boolean isFit() {
        try {
            boolean more = isIdle();
            while (more) {
                more = link.read(0, false);
            }
        } catch (IOException error) {
            close();
        }
        long heardUntil = heardAt + heartbeatMs() * link.received().position();
        return isIdle() && Clock.now() - heardUntil < HEARTBEATS_MISSED * heartbeatMs();
    }

    boolean isIdle() {
        return !closed && unanswered.isEmpty();
    }

    boolean isClosed() {
        return closed;
    }

    void wake() {
        link.wake();
    }

    /** The server rolls back what this session has begun and not ended, and counts its messages as abandoned. */
    void close() {
        closed = true;
        closer.clean();
    }

    private long heartbeatMs() {
        return welcome.has(Wire.Welcome.HEARTBEAT_MS) ? welcome.number(Wire.Welcome.HEARTBEAT_MS) : HEARTBEAT_MS;
    }

    static String reason(IOException error) {
        return error.getMessage() == null || error instanceof UnknownHostException
            ? error.toString() : error.getMessage();
    }

    private RequestException lost(String reason) {
        close();
        server.members().noteLoss();
        return new ConnectionLostException("the connection to " + server + " was lost: " + reason, true);
    }

    private RequestException unavailable(String reason) {
        return new UnreachableException(
            UnreachableException.Kind.NO_LEADER, server + " is not available for now: " + reason);
    }

    private RequestException unreadable(String what) {
        close();
        return new UnreadableException(server + " answered what this client cannot read: " + what);
    }
}
