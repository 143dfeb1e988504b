using System.Globalization;
using System.Runtime.Serialization;
using System.Text;

namespace Handfast.Messaging;

/// <summary>The codes, primitive values and limits of MS-NRBF, the format of <c>BinaryFormatter</c>.</summary>
internal static class Nrbf
{
    /// <summary>For the fields and elements of one body. Arrays of primitives are limited only by its size.</summary>
    public const int ValuesMax = 4_000_000;

    /// <summary>For records inside of records. Objects refer to each other, so only structs are nested.</summary>
    public const int DepthMax = 32;

    public static readonly Encoding Utf8 = new UTF8Encoding(false, throwOnInvalidBytes: true);

    private const int KindShift = 62;

    /// <summary>The index is the code of the type.</summary>
    private static readonly Type?[] Primitives =
    [
        null, typeof(bool), typeof(byte), typeof(char), null, typeof(decimal), typeof(double), typeof(short),
        typeof(int), typeof(long), typeof(sbyte), typeof(float), typeof(TimeSpan), typeof(DateTime), typeof(ushort),
        typeof(uint), typeof(ulong),
    ];

    public enum Record : byte
    {
        Header = 0,
        ClassWithId = 1,
        SystemClassWithMembers = 2,
        ClassWithMembers = 3,
        SystemClassWithMembersAndTypes = 4,
        ClassWithMembersAndTypes = 5,
        String = 6,
        Array = 7,
        Primitive = 8,
        Reference = 9,
        Null = 10,
        End = 11,
        Library = 12,
        FewNulls = 13,
        ManyNulls = 14,
        PrimitiveArray = 15,
        ObjectArray = 16,
        StringArray = 17,
    }

    /// <summary>The kind of a member's or an element's declared type.</summary>
    public enum Kind : byte
    {
        Primitive = 0,
        String = 1,
        Object = 2,
        SystemClass = 3,
        Class = 4,
        ObjectArray = 5,
        StringArray = 6,
        PrimitiveArray = 7,
    }

    /// <summary>The shapes of arrays that have one dimension and start at zero.</summary>
    public enum Shape : byte
    {
        Single = 0,
        Jagged = 1,
    }

    public static IEnumerable<Type> PrimitiveTypes => Primitives.OfType<Type>();

    public static bool IsPrimitive(Type type) => Array.IndexOf(Primitives, type) >= 0;

    public static byte CodeOf(Type primitive) => (byte)Array.IndexOf(Primitives, primitive);

    public static Type PrimitiveOf(byte code) =>
        Primitives.ElementAtOrDefault(code) ?? throw Damaged($"{code} is the code of no primitive type");

    public static object Read(BinaryReader reader, Type primitive) => Type.GetTypeCode(primitive) switch
    {
        TypeCode.Boolean => reader.ReadBoolean(),
        TypeCode.Byte => reader.ReadByte(),
        TypeCode.Char => reader.ReadChar(),
        TypeCode.Decimal => decimal.Parse(reader.ReadString(), NumberStyles.Number, CultureInfo.InvariantCulture),
        TypeCode.Double => reader.ReadDouble(),
        TypeCode.Int16 => reader.ReadInt16(),
        TypeCode.Int32 => reader.ReadInt32(),
        TypeCode.Int64 => reader.ReadInt64(),
        TypeCode.SByte => reader.ReadSByte(),
        TypeCode.Single => reader.ReadSingle(),
        TypeCode.DateTime => TimeOf(reader.ReadUInt64()),
        TypeCode.UInt16 => reader.ReadUInt16(),
        TypeCode.UInt32 => reader.ReadUInt32(),
        TypeCode.UInt64 => reader.ReadUInt64(),
        _ => new TimeSpan(reader.ReadInt64()),
    };

    public static void Write(BinaryWriter writer, object primitive)
    {
        switch (primitive)
        {
            case bool value: writer.Write(value); break;
            case byte value: writer.Write(value); break;
            case char value: writer.Write(value); break;
            case decimal value: writer.Write(value.ToString(CultureInfo.InvariantCulture)); break;
            case double value: writer.Write(value); break;
            case short value: writer.Write(value); break;
            case int value: writer.Write(value); break;
            case long value: writer.Write(value); break;
            case sbyte value: writer.Write(value); break;
            case float value: writer.Write(value); break;
            case DateTime value: writer.Write(BitsOf(value)); break;
            case ushort value: writer.Write(value); break;
            case uint value: writer.Write(value); break;
            case ulong value: writer.Write(value); break;
            default: writer.Write(((TimeSpan)primitive).Ticks); break;
        }
    }

    public static ulong BitsOf(DateTime time) => (ulong)time.Ticks | ((ulong)time.Kind << KindShift);

    /// <summary>The fourth kind is a local time in the hour that occurs twice.</summary>
    public static DateTime TimeOf(ulong bits) =>
        new((long)(bits & ((1UL << KindShift) - 1)), (DateTimeKind)Math.Min(bits >> KindShift, 2));

    public static SerializationException Damaged(string problem, Exception? cause = null) =>
        new($"BinaryMessageFormatter cannot read the body: {problem}", cause);

    public static SerializationException TooLarge() => new(
        $"the body has more than {ValuesMax} fields and elements, or nests more than {DepthMax} structs or arrays; "
        + "split it into several messages");
}
