using System.Runtime.CompilerServices;
using System.Runtime.Serialization;
using static Handfast.Messaging.Nrbf;

namespace Handfast.Messaging;

/// <summary>Writes a graph of plain objects. Strings and structs are written in place, and others in turn.</summary>
internal sealed class NrbfWriter(BinaryWriter writer)
{
    private const int RootId = 1;

    private readonly Dictionary<object, int> ids = new(new SameObject());
    private readonly Dictionary<Type, int> firstOfClass = [];
    private readonly Dictionary<string, int> libraries = [];
    private readonly Queue<object> unwritten = new();
    private int lastId;
    private int valuesLeft = ValuesMax;

    /// <exception cref="SerializationException">An object is not plain, or the graph exceeds a limit.</exception>
    public static byte[] Write(object root)
    {
        var stream = new MemoryStream();
        using var writer = new BinaryWriter(stream, Utf8);
        try
        {
            new NrbfWriter(writer).WriteAll(root);
        }
        catch (ArgumentException error)
        {
            throw new SerializationException("a text has half of a surrogate pair, which UTF-8 cannot express", error);
        }
        return stream.ToArray();
    }

    private static Kind KindOf(Type type) => type switch
    {
        _ when IsPrimitive(type) => Kind.Primitive,
        _ when type == typeof(string) => Kind.String,
        _ when type == typeof(object) => Kind.Object,
        _ when type == typeof(string[]) => Kind.StringArray,
        _ when type == typeof(object[]) => Kind.ObjectArray,
        { IsArray: true } when IsPrimitive(TypeList.ElementOf(type)) => Kind.PrimitiveArray,
        _ => TypeList.AssemblyOf(type) == TypeList.Mscorlib ? Kind.SystemClass : Kind.Class,
    };

    private void WriteAll(object root)
    {
        writer.Write((byte)Record.Header);
        Array.ForEach([RootId, -1, 1, 0], writer.Write);
        for (Schedule(root); unwritten.Count > 0;)
        {
            var next = unwritten.Dequeue();
            Spend(1);
            WriteObject(next, ids[next], 0);
        }
        writer.Write((byte)Record.End);
    }

    private int Schedule(object value)
    {
        unwritten.Enqueue(value);
        return ids[value] = ++lastId;
    }

    private void WriteObject(object value, int id, int depth)
    {
        switch (depth <= DepthMax ? value : throw TooLarge())
        {
            case string text:
                Begin(Record.String, id);
                writer.Write(text);
                break;
            case Array array:
                WriteArray(array, id, depth);
                break;
            default:
                var plain = PlainClass.Of(value.GetType());
                WriteLayout(plain, id);
                var values = plain.ValuesOf(value);
                for (var at = 0; at < values.Length; at++)
                {
                    WriteValue(values[at], plain.Members[at].Type, depth + 1);
                }
                break;
        }
    }

    private void WriteValue(object? value, Type declared, int depth)
    {
        if (value is null)
        {
            writer.Write((byte)Record.Null);
        }
        else if (IsPrimitive(value.GetType()))
        {
            writer.Write(IsPrimitive(declared) ? [] : new[] { (byte)Record.Primitive, CodeOf(value.GetType()) });
            Nrbf.Write(writer, value);
        }
        else if (declared.IsValueType)
        {
            WriteObject(value, -++lastId, depth);
        }
        else if (ids.TryGetValue(value, out var id) || value is not string)
        {
            Begin(Record.Reference, id > 0 ? id : Schedule(value));
        }
        else
        {
            WriteObject(value, ids[value] = ++lastId, depth);
        }
    }

    private void WriteLayout(PlainClass plain, int id)
    {
        Spend(plain.Members.Length);
        if (firstOfClass.TryGetValue(plain.Type, out var first))
        {
            Begin(Record.ClassWithId, id);
            writer.Write(first);
            return;
        }
        firstOfClass[plain.Type] = id;
        Spend(plain.Members.Length);
        // A nullable member holds a value of the underlying type, or null.
        var types = plain.Members
            .Select(member => Nullable.GetUnderlyingType(member.Type) is null ? member.Type : typeof(object))
            .ToList();
        var library = LibraryOf(plain.Type);
        types.ForEach(type => LibraryOf(type));
        Begin(library is null ? Record.SystemClassWithMembersAndTypes : Record.ClassWithMembersAndTypes, id);
        writer.Write(TypeList.NameOf(plain.Type));
        writer.Write(types.Count);
        Array.ForEach(plain.Members, member => writer.Write(member.Name));
        types.ForEach(type => writer.Write((byte)KindOf(type)));
        types.ForEach(WriteType);
        if (library is { } libraryId)
        {
            writer.Write(libraryId);
        }
    }

    private void WriteArray(Array array, int id, int depth)
    {
        var element = TypeList.ElementOf(array.GetType());
        var kind = KindOf(element);
        if (kind is Kind.Primitive or Kind.String or Kind.Object)
        {
            Begin(kind switch
            {
                Kind.Primitive => Record.PrimitiveArray,
                Kind.String => Record.StringArray,
                _ => Record.ObjectArray,
            }, id);
            writer.Write(array.Length);
        }
        else
        {
            LibraryOf(element);
            Begin(Record.Array, id);
            writer.Write((byte)(element.IsArray ? Shape.Jagged : Shape.Single));
            writer.Write(1);
            writer.Write(array.Length);
            writer.Write((byte)kind);
        }
        WriteType(element);
        Spend(kind == Kind.Primitive ? 0 : array.Length);
        if (element == typeof(byte))
        {
            writer.Write((byte[])array);
        }
        else if (element == typeof(char))
        {
            writer.Write((char[])array);
        }
        else
        {
            foreach (var value in array)
            {
                WriteValue(value, element, depth + 1);
            }
        }
    }

    /// <summary>Writes what the kind of a type leaves open.</summary>
    private void WriteType(Type type)
    {
        switch (KindOf(type))
        {
            case Kind.Primitive or Kind.PrimitiveArray:
                writer.Write(CodeOf(type.GetElementType() ?? type));
                break;
            case Kind.SystemClass:
                writer.Write(TypeList.NameOf(type));
                break;
            case Kind.Class:
                writer.Write(TypeList.NameOf(type));
                writer.Write(libraries[TypeList.AssemblyOf(type)]);
                break;
        }
    }

    /// <summary>Writes the record of an assembly at its first use. Returns null for mscorlib, which has none.</summary>
    private int? LibraryOf(Type type)
    {
        var name = TypeList.AssemblyOf(type);
        if (name == TypeList.Mscorlib)
        {
            return null;
        }
        if (!libraries.TryGetValue(name, out var id))
        {
            Begin(Record.Library, libraries[name] = id = ++lastId);
            writer.Write(name);
        }
        return id;
    }

    private void Begin(Record record, int id)
    {
        writer.Write((byte)record);
        writer.Write(id);
    }

    private void Spend(int count) => valuesLeft -= count <= valuesLeft ? count : throw TooLarge();

    private sealed class SameObject : IEqualityComparer<object>
    {
        bool IEqualityComparer<object>.Equals(object? x, object? y) => ReferenceEquals(x, y);

        public int GetHashCode(object obj) => RuntimeHelpers.GetHashCode(obj);
    }
}
