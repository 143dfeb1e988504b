using System.Runtime.InteropServices;
using System.Text;

namespace Handfast.Messaging;

/// <summary>Writes strings, bytes and numbers as COM's variants, whose type is the message's body type.</summary>
/// <remarks>Strings are UTF-16 without a terminator, and all values are little endian.</remarks>
public class ActiveXMessageFormatter : IMessageFormatter
{
    private const VarEnum Bytes = VarEnum.VT_VECTOR | VarEnum.VT_UI1;

    public static void InitStreamedObject(object streamedObject) => throw new NotSupportedException(
        $"Handfast cannot send the COM object {streamedObject?.GetType().Name}; send a string or bytes");

    public bool CanRead(Message message) => Decoder(Check.NotNull(message, nameof(message)).BodyType) is not null;

    public object? Read(Message message)
    {
        var decode = Decoder(Check.NotNull(message, nameof(message)).BodyType) ?? throw new InvalidOperationException(
            $"ActiveXMessageFormatter cannot read the body type {message.BodyType}; read BodyStream instead");
        using var reader = new BinaryReader(new MemoryStream(message.BodyBytes()));
        try
        {
            return decode(reader);
        }
        catch (Exception error) when (error is EndOfStreamException or ArgumentException)
        {
            throw new InvalidOperationException($"the body is no value of the body type {message.BodyType}", error);
        }
    }

    public void Write(Message message, object? obj)
    {
        Check.NotNull(message, nameof(message));
        var stream = new MemoryStream();
        using var writer = new BinaryWriter(stream);
        var (type, write) = Encoder(obj, writer);
        write();
        message.SetBody(stream.ToArray(), (int)type);
    }

    public object Clone() => new ActiveXMessageFormatter();

    private static (VarEnum Type, Action Write) Encoder(object? body, BinaryWriter writer) => body switch
    {
        null => (VarEnum.VT_NULL, writer.Flush),
        string value => (VarEnum.VT_LPWSTR, () => writer.Write(Encoding.Unicode.GetBytes(value))),
        char[] value => (VarEnum.VT_LPWSTR, () => writer.Write(Encoding.Unicode.GetBytes(value))),
        byte[] value => (Bytes, () => writer.Write(value)),
        Stream value => (Bytes, () => writer.Write(Message.AllOf(value))),
        bool value => (VarEnum.VT_BOOL, () => writer.Write((short)(value ? -1 : 0))),
        byte value => (VarEnum.VT_UI1, () => writer.Write(value)),
        char value => (VarEnum.VT_UI2, () => writer.Write((ushort)value)),
        short value => (VarEnum.VT_I2, () => writer.Write(value)),
        ushort value => (VarEnum.VT_UI2, () => writer.Write(value)),
        int value => (VarEnum.VT_I4, () => writer.Write(value)),
        uint value => (VarEnum.VT_UI4, () => writer.Write(value)),
        long value => (VarEnum.VT_I8, () => writer.Write(value)),
        ulong value => (VarEnum.VT_UI8, () => writer.Write(value)),
        float value => (VarEnum.VT_R4, () => writer.Write(value)),
        double value => (VarEnum.VT_R8, () => writer.Write(value)),
        decimal value => (VarEnum.VT_CY, () => writer.Write(decimal.ToOACurrency(value))),
        DateTime value => (VarEnum.VT_DATE, () => writer.Write(value.Ticks)),
        Guid value => (VarEnum.VT_CLSID, () => writer.Write(value.ToByteArray())),
        _ => throw new InvalidOperationException(
            $"ActiveXMessageFormatter cannot write a {body.GetType().Name}; use XmlMessageFormatter"),
    };

    private static Func<BinaryReader, object?>? Decoder(int bodyType) => (VarEnum)bodyType switch
    {
        VarEnum.VT_NULL => _ => null,
        VarEnum.VT_LPWSTR or VarEnum.VT_BSTR => reader => Encoding.Unicode.GetString(Rest(reader)),
        VarEnum.VT_LPSTR => reader => Encoding.ASCII.GetString(Rest(reader)),
        Bytes => Rest,
        VarEnum.VT_BOOL => reader => reader.ReadBoolean(),
        VarEnum.VT_I1 or VarEnum.VT_UI1 => reader => reader.ReadByte(),
        VarEnum.VT_I2 => reader => reader.ReadInt16(),
        VarEnum.VT_UI2 => reader => reader.ReadUInt16(),
        VarEnum.VT_I4 => reader => reader.ReadInt32(),
        VarEnum.VT_UI4 => reader => reader.ReadUInt32(),
        VarEnum.VT_I8 => reader => reader.ReadInt64(),
        VarEnum.VT_UI8 => reader => reader.ReadUInt64(),
        VarEnum.VT_R4 => reader => reader.ReadSingle(),
        VarEnum.VT_R8 => reader => reader.ReadDouble(),
        VarEnum.VT_CY => reader => decimal.FromOACurrency(reader.ReadInt64()),
        VarEnum.VT_DATE => reader => TimeOf(reader.ReadInt64()),
        VarEnum.VT_CLSID => reader => new Guid(Rest(reader)),
        _ => null,
    };

    /// <summary>
    /// System.Messaging writes ticks, and COM and earlier versions of this class write days as a double. Only zero is
    /// valid in both forms, because the bits of the most ticks are a double below 1e-97.
    /// </summary>
    private static DateTime TimeOf(long bits) => bits >= 0 && bits <= DateTime.MaxValue.Ticks
        ? new(bits)
        : DateTime.FromOADate(BitConverter.Int64BitsToDouble(bits));

    private static byte[] Rest(BinaryReader reader) => reader.ReadBytes((int)reader.BaseStream.Length);
}
