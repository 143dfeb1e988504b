using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Text;

namespace Handfast;

/// <summary>
/// A blocking TCP connection, with or without TLS. One thread connects and reads. Any thread may write, and may end the
/// other calls with <see cref="Dispose"/>.
/// </summary>
internal sealed class Transport : IDisposable
{
    private const int BufferBytes = 32 << 10;
    private const int MessageBytesMax = 64 << 20;

    /// <summary>A write fails after this time without progress.</summary>
    private const int StallMs = 30_000;

    private readonly object closing = new();
    private readonly object writing = new();
    private readonly byte[] buffer = new byte[BufferBytes];
    private int taken;
    private int filled;
    private Socket? socket;
    private Stream stream = Stream.Null;
    private bool isDisposed;

    /// <summary>Whether nobody on the network can read along.</summary>
    public bool IsPrivate { get; private set; }

    /// <summary>Replaces the connection. It uses TLS if there is a way to check the certificate.</summary>
    public void Connect(Address address, RemoteCertificateValidationCallback? accepts, int withinMs)
    {
        var hosts = IPAddress.TryParse(address.Host, out var literal) ? [literal] : Dns.GetHostAddresses(address.Host);
        var connected = ConnectToAny(hosts, address.Port, withinMs);
        connected.SendTimeout = StallMs;
        stream = new NetworkStream(connected);
        taken = filled = 0;
        IsPrivate = accepts is not null || IPAddress.IsLoopback(((IPEndPoint)connected.RemoteEndPoint!).Address);
        if (accepts is not null)
        {
            var tls = new SslStream(stream, false, accepts);
            stream = tls;
            tls.AuthenticateAsClient(address.Host);
        }
    }

    /// <summary>Sets the time after which a read fails.</summary>
    public void LimitSilence(int millis) => socket!.ReceiveTimeout = millis;

    public void Write(ArraySegment<byte> bytes)
    {
        lock (writing)
        {
            stream.Write(bytes.Array!, bytes.Offset, bytes.Count);
        }
    }

    public void Write(string text) => Write(new ArraySegment<byte>(Bytes.Of(text)));

    /// <summary>
    /// Reads a part of an HTTP response. It stops early at the limit, or when the server closes the connection.
    /// </summary>
    public string ReadThrough(string end, int bytesMax)
    {
        var text = new StringBuilder();
        while (text.Length < bytesMax && Fill())
        {
            var next = (char)buffer[taken++];
            text.Append(next);
            if (next == end[end.Length - 1] && text.Length >= end.Length
                && text.ToString(text.Length - end.Length, end.Length) == end)
            {
                break;
            }
        }
        return text.Length > 0 ? text.ToString() : throw ClosedByServer();
    }

    /// <summary>Reads a message that follows its length.</summary>
    public byte[] ReadDelimited()
    {
        long length = 0;
        for (int shift = 0, next = 0x80; next >= 0x80; shift += 7)
        {
            next = Fill() ? buffer[taken++] : throw ClosedByServer();
            length |= (next & 0x7FL) << shift;
            if (length > MessageBytesMax || shift > 28)
            {
                throw new UnreadableException("the server has sent a message that is too long; check the URL");
            }
        }
        var message = new byte[length];
        for (int at = 0, count; at < length; at += count, taken += count)
        {
            count = Fill() ? Math.Min(filled - taken, message.Length - at) : throw ClosedByServer();
            Buffer.BlockCopy(buffer, taken, message, at, count);
        }
        return message;
    }

    /// <summary>Frees the state of TLS. The reading thread calls this last.</summary>
    public void Free()
    {
        Dispose();
        lock (writing)
        {
            stream.Dispose();
        }
    }

    public void Dispose()
    {
        lock (closing)
        {
            isDisposed = true;
            Close(socket);
        }
    }

    private static EndOfStreamException ClosedByServer() => new("the server has closed the connection");

    private static void Close(Socket? socket)
    {
        try
        {
            // This wakes the reader, and the server sees an orderly end.
            socket?.Shutdown(SocketShutdown.Both);
        }
        catch (Exception error) when (error is SocketException or ObjectDisposedException)
        {
            // It is not connected.
        }
        socket?.Dispose();
    }

    /// <summary>Only Linux applies a socket's timeouts to its connect. A Timer would need the thread pool.</summary>
    private static void ConnectWithin(Socket socket, IPEndPoint server, int withinMs)
    {
        var inTime = new TaskCompletionSource<bool>();
        Background.Start("connect-timer", () =>
        {
            if (!inTime.Task.Wait(withinMs) && inTime.TrySetResult(false))
            {
                Close(socket);
            }
        });
        try
        {
            socket.Connect(server);
        }
        catch (Exception) when (inTime.Task.IsCompleted)
        {
            // The timer has closed the socket.
        }
        finally
        {
            inTime.TrySetResult(true);
        }
        if (!inTime.Task.Result)
        {
            throw new SocketException((int)SocketError.TimedOut);
        }
    }

    private Socket ConnectToAny(IPAddress[] hosts, int port, int withinMs)
    {
        for (var index = 0; index < hosts.Length; index++)
        {
            try
            {
                var next = Replace(new(hosts[index].AddressFamily, SocketType.Stream, ProtocolType.Tcp));
                next.NoDelay = true;
                next.ReceiveTimeout = withinMs;
                ConnectWithin(next, new(hosts[index], port), withinMs / Math.Min(2, hosts.Length));
                return next;
            }
            catch (SocketException) when (index + 1 < hosts.Length)
            {
                // The server may listen at another address of its host.
            }
        }
        throw new SocketException((int)SocketError.HostNotFound);
    }

    private Socket Replace(Socket next)
    {
        lock (closing)
        {
            stream.Dispose();
            Close(isDisposed ? next : socket);
            return socket = next;
        }
    }

    private bool Fill()
    {
        if (taken == filled)
        {
            taken = filled = 0;
            filled = stream.Read(buffer, 0, buffer.Length);
        }
        return taken < filled;
    }
}
