using static Handfast.Messaging.Nrbf;

namespace Handfast.Messaging;

/// <summary>Parses the records of a body. It creates only strings, primitives and arrays of primitives.</summary>
internal sealed class NrbfReader(byte[] body, TypeList types)
{
    private readonly BinaryReader reader = new(new MemoryStream(body), Utf8);

    // The sender chooses the ids, and could make them collide in a hash table.
    private readonly SortedDictionary<int, object> records = [];
    private int valuesLeft = ValuesMax;

    private long BytesLeft => body.Length - reader.BaseStream.Position;

    /// <summary>Reads the whole body, and returns a reference to its top record.</summary>
    public Reference ReadAll()
    {
        var (first, root, _, major, minor) =
            ((Record)reader.ReadByte(), reader.ReadInt32(), reader.ReadInt32(), reader.ReadInt32(), reader.ReadInt32());
        if ((first, major, minor) != (Record.Header, 1, 0))
        {
            throw Damaged("BinaryFormatter has not written it");
        }
        while (NextRecord() is var record and not Record.End)
        {
            Spend(1);
            ReadObject(record, 0);
        }
        return new(root);
    }

    /// <summary>Replaces a reference by its record, and leaves other values as they are.</summary>
    public object? Resolve(object? value) => value is not Reference reference
        ? value
        : records.TryGetValue(reference.Id, out var found) ? found : throw Damaged($"it lacks object {reference.Id}");

    /// <summary>Skips the names of assemblies, because types are found without them.</summary>
    private Record NextRecord()
    {
        Record record;
        while ((record = (Record)reader.ReadByte()) == Record.Library)
        {
            reader.ReadInt32();
            reader.ReadString();
        }
        return record;
    }

    private object ReadObject(Record record, int depth)
    {
        var id = depth <= DepthMax ? reader.ReadInt32() : throw TooLarge();
        object found = record switch
        {
            Record.String => reader.ReadString(),
            Record.ClassWithId => Resolve(new Reference(reader.ReadInt32())) is ClassRecord model
                ? NewClass(model.Layout)
                : throw Damaged($"object {id} has no class"),
            >= Record.SystemClassWithMembers and <= Record.ClassWithMembersAndTypes => NewClass(ReadLayout(record)),
            Record.PrimitiveArray => ReadPrimitives(reader.ReadInt32(), PrimitiveOf(reader.ReadByte())),
            Record.ObjectArray => NewArray(reader.ReadInt32(), "System.Object"),
            Record.StringArray => NewArray(reader.ReadInt32(), "System.String"),
            Record.Array => ReadArray(),
            _ => throw Damaged($"a record of type {(int)record} is out of place"),
        };
        records[id] = records.ContainsKey(id) ? throw Damaged($"two objects have the id {id}") : found;
        if (found is Composite composite)
        {
            ReadValues(composite, depth + 1);
        }
        return found;
    }

    private void ReadValues(Composite composite, int depth)
    {
        var (values, primitives) = (composite.Values, (composite as ClassRecord)?.Layout.Primitives);
        for (var at = 0; at < values.Length; at++)
        {
            if (primitives?[at] is { } primitive)
            {
                values[at] = Read(reader, primitive);
                continue;
            }
            var record = NextRecord();
            if (record is Record.FewNulls or Record.ManyNulls && composite is ArrayRecord)
            {
                var nulls = record == Record.FewNulls ? reader.ReadByte() : reader.ReadInt32();
                at += nulls > 0 && nulls <= values.Length - at ? nulls - 1 : throw Damaged("nulls exceed their array");
                continue;
            }
            values[at] = record switch
            {
                Record.Null => null,
                Record.Primitive => Read(reader, PrimitiveOf(reader.ReadByte())),
                Record.Reference => new Reference(reader.ReadInt32()),
                _ => ReadObject(record, depth),
            };
        }
    }

    private Layout ReadLayout(Record record)
    {
        var name = reader.ReadString();
        var members = new string[Spend(Present(reader.ReadInt32()))];
        for (var at = 0; at < members.Length; at++)
        {
            members[at] = reader.ReadString();
        }
        Type?[] primitives;
        if (record is Record.SystemClassWithMembersAndTypes or Record.ClassWithMembersAndTypes)
        {
            var kinds = reader.ReadBytes(Present(members.Length));
            primitives = [.. kinds.Select(kind => ReadType((Kind)kind).Primitive)];
        }
        else
        {
            // With TypesWhenNeeded, only the class says how its members are written.
            var plain = ClassOf(name);
            primitives = [.. members.Select(member => plain.IndexOf(member) is >= 0 and var at
                ? IsPrimitive(plain.Members[at].Type) ? plain.Members[at].Type : null
                : throw Damaged($"{plain.Type} has no field {TypeList.Shown(member)}"))];
        }
        if (record is Record.ClassWithMembers or Record.ClassWithMembersAndTypes)
        {
            reader.ReadInt32();
        }
        return new(new(() => ClassOf(name)), members, primitives);
    }

    private PlainClass ClassOf(string name) => types.Find(name) is { IsArray: false, IsAbstract: false } type
        ? PlainClass.Of(type)
        : throw Damaged($"no object can have the class {TypeList.Shown(name)}");

    private (string Name, Type? Primitive) ReadType(Kind kind) => kind switch
    {
        Kind.Primitive => ("", PrimitiveOf(reader.ReadByte())),
        Kind.String => ("System.String", null),
        Kind.Object => ("System.Object", null),
        Kind.SystemClass => (reader.ReadString(), null),
        Kind.Class => ((Name: reader.ReadString(), Library: reader.ReadInt32()).Name, null),
        Kind.ObjectArray => ("System.Object[]", null),
        Kind.StringArray => ("System.String[]", null),
        Kind.PrimitiveArray => (PrimitiveOf(reader.ReadByte()).FullName + "[]", null),
        _ => throw Damaged($"{(int)kind} is no kind of type"),
    };

    private object ReadArray()
    {
        var (shape, rank, length) = ((Shape)reader.ReadByte(), reader.ReadInt32(), reader.ReadInt32());
        var (name, primitive) = shape is Shape.Single or Shape.Jagged && rank == 1
            ? ReadType((Kind)reader.ReadByte())
            : throw Damaged("an array has several dimensions, or does not start at zero");
        return primitive is null ? NewArray(length, name) : ReadPrimitives(length, primitive);
    }

    private Array ReadPrimitives(int length, Type primitive)
    {
        Present(length);
        if (primitive == typeof(byte))
        {
            return reader.ReadBytes(length);
        }
        if (primitive == typeof(char))
        {
            return reader.ReadChars(length) is var all && all.Length == length ? all : throw new EndOfStreamException();
        }
        var array = Array.CreateInstance(primitive, length);
        for (var at = 0; at < length; at++)
        {
            array.SetValue(Read(reader, primitive), at);
        }
        return array;
    }

    private ClassRecord NewClass(Layout layout) => new(layout, new object?[Spend(Present(layout.Members.Length))]);

    private ArrayRecord NewArray(int length, string element) =>
        new(new(() => types.Find(element)), new object?[Spend(length)]);

    /// <summary>Checks a count of things that take at least a byte each.</summary>
    private int Present(int count) => count >= 0 && count <= BytesLeft ? count : throw new EndOfStreamException();

    private int Spend(int count)
    {
        valuesLeft -= count < 0 ? throw Damaged("a length is negative") : count;
        return valuesLeft >= 0 ? count : throw TooLarge();
    }

    public sealed record Reference(int Id);

    /// <summary>The members of a class, as the sender has it. The class is looked up only if it is needed.</summary>
    public sealed class Layout(Lazy<PlainClass> plain, string[] members, Type?[] primitives)
    {
        public PlainClass Class => plain.Value;

        public string[] Members => members;

        /// <summary>For each member, its type if its value has no record around it.</summary>
        public Type?[] Primitives => primitives;

        /// <summary>For each member of <see cref="Class"/>, its place in <see cref="Members"/>, or -1.</summary>
        public int[] Places => field ??= [.. Class.Members.Select(member => Array.IndexOf(members, member.Name))];
    }

    /// <summary>A record whose values are primitives, nulls, references or other records.</summary>
    public abstract class Composite(object?[] values)
    {
        public object?[] Values => values;

        public abstract Type Type { get; }
    }

    public sealed class ClassRecord(Layout layout, object?[] values) : Composite(values)
    {
        public Layout Layout => layout;

        public override Type Type => layout.Class.Type;
    }

    public sealed class ArrayRecord(Lazy<Type> element, object?[] values) : Composite(values)
    {
        public Type Element => element.Value;

        public override Type Type => field ??= Element.MakeArrayType();
    }
}
