namespace Handfast;

/// <summary>Writes a protobuf message. The methods omit default values, except those named "Explicit".</summary>
internal sealed class Proto
{
    private const int LengthDelimited = 2;

    private byte[] data = new byte[64];
    private int size;

    public Proto Number(NumberField field, long value) => value == 0 ? this : ExplicitNumber(field, value);

    /// <summary>Omits only null.</summary>
    public Proto ExplicitNumber(NumberField field, long? value) => value is { } given ? Put((int)field, given) : this;

    public Proto Flag(FlagField field, bool value) => value ? Put((int)field, 1) : this;

    public Proto Text(TextField field, string? value) => value is null or "" ? this : ExplicitText(field, value);

    /// <summary>Omits only null.</summary>
    public Proto ExplicitText(TextField field, string? value) =>
        value is null ? this : Put((int)field, Handfast.Bytes.Of(value));

    /// <summary>Omits none of the values.</summary>
    public Proto Texts(TextField field, IEnumerable<string> values) =>
        values.Aggregate(this, (into, value) => into.ExplicitText(field, value));

    public Proto Bytes(BytesField field, byte[]? value) => value is { Length: > 0 } ? Put((int)field, value) : this;

    public Proto ExplicitBytes(BytesField field, byte[] value) => Put((int)field, value);

    public Proto ExplicitBytes(BytesField field, byte[] value, int from, int length) =>
        Put((int)field, value, from, length);

    /// <summary>Omits only null.</summary>
    public Proto Message(MessageField field, Proto? value) =>
        value is null ? this : Put((int)field, value.data, 0, value.size);

    /// <summary>Writes a message that is encoded already.</summary>
    public Proto Encoded(MessageField field, byte[] value) => Put((int)field, value);

    public Proto Messages(MessageField field, IEnumerable<Proto> values)
    {
        foreach (var value in values)
        {
            Message(field, value);
        }
        return this;
    }

    /// <summary>Returns the message behind its length, as a connection carries it.</summary>
    public ArraySegment<byte> Delimited()
    {
        var whole = new Proto().Varint(size).Append(data, 0, size);
        return new(whole.data, 0, whole.size);
    }

    private Proto Put(int field, long value) => Varint((long)field << 3).Varint(value);

    private Proto Put(int field, byte[] value) => Put(field, value, 0, value.Length);

    private Proto Put(int field, byte[] value, int from, int length) =>
        Varint(((long)field << 3) | LengthDelimited).Varint(length).Append(value, from, length);

    private Proto Varint(long value)
    {
        Reserve(10);
        var rest = (ulong)value;
        for (; rest >= 0x80; rest >>= 7)
        {
            data[size++] = (byte)(rest | 0x80);
        }
        data[size++] = (byte)rest;
        return this;
    }

    private Proto Append(byte[] value, int from, int length)
    {
        Reserve(length);
        Buffer.BlockCopy(value, from, data, size, length);
        size += length;
        return this;
    }

    private void Reserve(int bytes)
    {
        if (data.Length - size < bytes)
        {
            Array.Resize(ref data, Math.Max(2 * data.Length, size + bytes + 64));
        }
    }
}
