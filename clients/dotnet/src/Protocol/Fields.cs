using System.Text;

namespace Handfast;

/// <summary>
/// A protobuf message that has been read. An absent field has its default, and unknown ones are ignored.
/// </summary>
internal sealed class Fields
{
    private readonly int tag;
    private readonly byte[] data;
    private readonly List<Field> fields = [];

    public Fields(byte[] data)
        : this(data, new(0, 0, 0, data.Length))
    {
    }

    private Fields(byte[] data, Field own)
    {
        this.data = data;
        tag = own.Tag;
        for (int at = own.From, end = own.From + own.Length; at < end;)
        {
            var key = Varint(ref at, end);
            var number = (key & 7) == 0 ? Varint(ref at, end) : 0;
            var size = (key & 7) switch
            {
                0 => 0,
                1 => 8,
                2 => Varint(ref at, end),
                5 => 4,
                _ => throw Malformed(),
            };
            if (size < 0 || size > end - at)
            {
                throw Malformed();
            }
            fields.Add(new((int)(key >> 3), number, at, (int)size));
            at += (int)size;
        }
    }

    /// <summary>Returns whether this field has held the message. For a response, that is its kind.</summary>
    public bool Is(MessageField field) => tag == (int)field;

    public bool Has(NumberField field) => Find((int)field).Tag != 0;

    public bool Has(TextField field) => Find((int)field).Tag != 0;

    public bool Has(BytesField field) => Find((int)field).Tag != 0;

    public bool Has(MessageField field) => Find((int)field).Tag != 0;

    public long Number(NumberField field) => Find((int)field).Number;

    public int Signed(SignedField field)
    {
        var zigzag = Find((int)field).Number;
        return (int)(zigzag >> 1) ^ -(int)(zigzag & 1);
    }

    public bool Flag(FlagField field) => Find((int)field).Number != 0;

    public DateTimeOffset? Time(NumberField field) => Has(field) ? Clock.Time(Number(field)) : null;

    public TimeSpan? Span(NumberField field) => Has(field) ? Clock.Span(Number(field)) : null;

    public string Text(TextField field) => TextOf(Find((int)field));

    public string? TextOrNull(TextField field) => Text(field) is { Length: > 0 } text ? text : null;

    public List<string> Texts(TextField field) => [.. fields.Where(each => each.Tag == (int)field).Select(TextOf)];

    public byte[] Bytes(BytesField field) => BytesOf(Find((int)field));

    /// <summary>Returns a message without reading it.</summary>
    public byte[] Encoded(MessageField field) => BytesOf(Find((int)field));

    public Fields Message(MessageField field) => new(data, Find((int)field));

    public List<Fields> Messages(MessageField field)
    {
        List<Fields> found = [];
        foreach (var each in fields)
        {
            if (each.Tag == (int)field)
            {
                found.Add(new(data, each));
            }
        }
        return found;
    }

    /// <summary>Returns the value of a message that consists of one <c>oneof</c>.</summary>
    public Fields Only() => fields.Count > 0 ? new(data, fields[0]) : throw Malformed();

    private static UnreadableException Malformed() =>
        new("the server has sent a malformed message; check the URL, or update this client");

    private string TextOf(Field field) => Encoding.UTF8.GetString(data, field.From, field.Length);

    private byte[] BytesOf(Field field) => Handfast.Bytes.Slice(data, field.From, field.Length);

    private Field Find(int field)
    {
        for (var index = fields.Count - 1; index >= 0; index--)
        {
            if (fields[index].Tag == field)
            {
                return fields[index];
            }
        }
        return default;
    }

    private long Varint(ref int at, int end)
    {
        long value = 0;
        for (var shift = 0; shift < 64 && at < end; shift += 7)
        {
            var next = data[at++];
            value |= (next & 0x7FL) << shift;
            if (next < 0x80)
            {
                return value;
            }
        }
        throw Malformed();
    }

    private readonly record struct Field(int Tag, long Number, int From, int Length);
}
