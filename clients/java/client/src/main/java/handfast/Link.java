package handfast;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.CancelledKeyException;
import java.nio.channels.ClosedSelectorException;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLException;

/**
 * A TCP connection, with or without TLS. The caller's own thread reads, which saves a context switch for each
 * response. The socket is non-blocking, so an interrupt does not close it, and another thread can end a wait.
 *
 * <p>One thread at a time may read. Any thread may write, wake and close.
 */
final class Link {
    private static final int BUFFER_BYTES = 32 << 10;
    /** A write fails after this time without progress. */
    private static final long STALL_MS = 30_000;

    private final SocketChannel channel;
    private final Selector selector;
    private final ReentrantLock writing = new ReentrantLock();
    private SSLEngine tls;
    private ByteBuffer encryptedIn;
    private ByteBuffer encryptedOut;
    /** Has the unread bytes before its position. */
    private ByteBuffer received = ByteBuffer.allocate(BUFFER_BYTES);
    private boolean loopback;

    private Link() throws IOException {
        selector = Selector.open();
        try {
            channel = SocketChannel.open();
        } catch (IOException error) {
            selector.close();
            throw error;
        }
    }

    /** Tries each address of the host. {@code tls} is null for a connection without TLS. */
    static Link open(Address address, Supplier<SSLEngine> tls, long withinMs) throws IOException {
        IOException failure = null;
        for (InetAddress host : InetAddress.getAllByName(address.host())) {
            Link link = new Link();
            try {
                link.connect(new InetSocketAddress(host, address.port()), Clock.now() + withinMs);
                if (tls != null) {
                    link.handshake(tls.get(), Clock.now() + withinMs);
                }
                return link;
            } catch (IOException error) {
                link.close();
                failure = failure instanceof SSLException ? failure : error;
            }
        }
        throw failure;
    }

    private void connect(InetSocketAddress to, long until) throws IOException {
        channel.configureBlocking(false);
        channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
        SelectionKey key = channel.register(selector, SelectionKey.OP_CONNECT);
        channel.connect(to);
        while (!channel.finishConnect()) {
            select(selector, left(until), false);
        }
        key.interestOps(SelectionKey.OP_READ);
        loopback = to.getAddress().isLoopbackAddress();
    }

    private void handshake(SSLEngine engine, long until) throws IOException {
        tls = engine;
        encryptedIn = ByteBuffer.allocate(2 * BUFFER_BYTES);
        encryptedOut = ByteBuffer.allocate(2 * BUFFER_BYTES);
        tls.beginHandshake();
        while (true) {
            switch (tls.getHandshakeStatus()) {
                case NEED_TASK -> tls.getDelegatedTask().run();
                case NEED_WRAP -> write(ByteBuffer.allocate(0));
                case NEED_UNWRAP, NEED_UNWRAP_AGAIN -> {
                    if (!decrypt()) {
                        select(selector, left(until), false);
                        fill(encryptedIn);
                    }
                }
                default -> {
                    return;
                }
            }
        }
    }

    boolean isOpen() {
        return channel.isOpen();
    }

    /** Returns whether nobody on the network can read along. */
    boolean isPrivate() {
        return tls != null || loopback;
    }

    /** Returns the buffer that has the unread bytes before its position. A read may replace it. */
    ByteBuffer received() {
        return received;
    }

    void consume(int bytes) {
        received.flip().position(bytes);
        boolean oversized = received.capacity() > 16 * BUFFER_BYTES && received.remaining() < BUFFER_BYTES;
        received = oversized ? ByteBuffer.allocate(BUFFER_BYTES).put(received) : received.compact();
    }

    /** Reads what arrives within the time, and returns whether anything did. It may return earlier. */
    boolean read(long millis, boolean interruptible) throws IOException {
        if (millis > 0) {
            select(selector, millis, interruptible);
        }
        if (tls == null) {
            reserve(BUFFER_BYTES / 2);
            return fill(received);
        }
        int before = received.position();
        boolean any = fill(encryptedIn);
        try {
            boolean more = true;
            while (more) {
                more = decrypt();
            }
        } catch (EOFException end) {
            // The next read reports the end, after the caller has seen the last bytes.
            if (received.position() == before) {
                throw end;
            }
        }
        return any;
    }

    /** Reads more of an HTTP response, and returns all of it so far. */
    String readText(long until) throws IOException {
        read(left(until), false);
        return text();
    }

    String text() {
        return new String(received.array(), 0, received.position(), ISO_8859_1);
    }

    private boolean fill(ByteBuffer buffer) throws IOException {
        int count = channel.read(buffer);
        if (count < 0) {
            throw closedByPeer();
        }
        return count > 0;
    }

    /** Returns false unless a whole record has arrived. */
    private boolean decrypt() throws IOException {
        reserve(tls.getSession().getApplicationBufferSize());
        SSLEngineResult result = tls.unwrap(encryptedIn.flip(), received);
        encryptedIn.compact();
        if (result.getStatus() == SSLEngineResult.Status.CLOSED) {
            throw closedByPeer();
        }
        return result.bytesConsumed() > 0;
    }

    private void reserve(int bytes) {
        if (received.remaining() < bytes) {
            received = ByteBuffer.allocate(2 * received.capacity() + bytes).put(received.flip());
        }
    }

    void write(ByteBuffer bytes) throws IOException {
        writing.lock();
        try {
            if (tls == null) {
                writeAll(bytes);
                return;
            }
            do {
                if (tls.wrap(bytes, encryptedOut.clear()).getStatus() != SSLEngineResult.Status.OK) {
                    throw closedByPeer();
                }
                writeAll(encryptedOut.flip());
            } while (bytes.hasRemaining());
        } finally {
            writing.unlock();
        }
    }

    private void writeAll(ByteBuffer bytes) throws IOException {
        channel.write(bytes);
        if (!bytes.hasRemaining()) {
            return;
        }
        try (Selector writable = Selector.open()) {
            channel.register(writable, SelectionKey.OP_WRITE);
            long until = Clock.now() + STALL_MS;
            while (bytes.hasRemaining()) {
                select(writable, left(until), false);
                if (channel.write(bytes) > 0) {
                    until = Clock.now() + STALL_MS;
                }
            }
        }
    }

    /** Makes the current or the next read return. */
    void wake() {
        selector.wakeup();
    }

    void close() {
        try (channel) {
            selector.close();
        } catch (IOException ignored) {
            // The descriptors are released all the same.
        }
    }

    private static void select(Selector on, long millis, boolean interruptible) throws IOException {
        boolean postponed = !interruptible && Thread.interrupted();
        try {
            on.select(key -> { }, millis);
        } catch (ClosedSelectorException | CancelledKeyException closed) {
            throw new IOException("the client has closed it", closed);
        } finally {
            if (postponed) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private static long left(long until) throws SocketTimeoutException {
        long left = until - Clock.now();
        if (left <= 0) {
            throw new SocketTimeoutException("no answer in time");
        }
        return left;
    }

    private static EOFException closedByPeer() {
        return new EOFException("the server has closed the connection");
    }
}
