using static Handfast.Messaging.NrbfReader;

namespace Handfast.Messaging;

/// <summary>
/// Creates the objects that the records of a body describe. An object is allocated at its first reference and filled
/// later, so cycles and long chains need no recursion.
/// </summary>
internal sealed class ObjectBuilder(NrbfReader reader, bool needsAllFields)
{
    private readonly Dictionary<Composite, object> instances = [];
    private readonly Queue<Composite> unfilled = new();

    /// <exception cref="System.Runtime.Serialization.SerializationException">For any body that it refuses.</exception>
    public static object Read(byte[] body, TypeList types, bool needsAllFields)
    {
        try
        {
            var reader = new NrbfReader(body, types);
            return new ObjectBuilder(reader, needsAllFields).Build(reader.ReadAll());
        }
        catch (Exception error) when (error is IOException or FormatException or OverflowException or ArgumentException)
        {
            throw Nrbf.Damaged("it is cut off, or has an invalid text, number or time", error);
        }
    }

    private static bool TakesNull(Type type) => !type.IsValueType || Nullable.GetUnderlyingType(type) is not null;

    private object Build(Reference root)
    {
        var top = ValueOf(root, typeof(object))!;
        while (unfilled.Count > 0)
        {
            var record = unfilled.Dequeue();
            Fill(record, instances[record]);
        }
        return top;
    }

    private object? ValueOf(object? written, Type declared)
    {
        var value = reader.Resolve(written);
        var type = (value as Composite)?.Type ?? value?.GetType();
        if (type is null ? !TakesNull(declared) : !declared.IsAssignableFrom(type))
        {
            throw Nrbf.Damaged($"it has {type?.ToString() ?? "null"} in the place of {declared}");
        }
        if (value is not Composite record)
        {
            return value;
        }
        // A struct is copied into its place, so it must be complete. Its declared fields limit the recursion.
        if (record is ClassRecord { Layout.Class: var plain } && (declared.IsValueType || Nrbf.IsPrimitive(plain.Type)))
        {
            return Fill(record, plain.Allocate());
        }
        if (!instances.TryGetValue(record, out var instance))
        {
            instances[record] = instance = Allocate(record);
            unfilled.Enqueue(record);
        }
        return instance;
    }

    private static object Allocate(Composite record) => record switch
    {
        // A few bytes of nulls must not allocate a long array of large structs.
        ArrayRecord array when !TakesNull(array.Element) && array.Values.Contains(null) =>
            throw Nrbf.Damaged($"it has null in the place of {array.Element}"),
        ArrayRecord array => Array.CreateInstance(array.Element, array.Values.Length),
        _ => ((ClassRecord)record).Layout.Class.Allocate(),
    };

    private object Fill(Composite record, object instance)
    {
        if (record is ArrayRecord array)
        {
            for (var at = 0; at < array.Values.Length; at++)
            {
                if (array.Values[at] is { } element)
                {
                    ((Array)instance).SetValue(ValueOf(element, array.Element), at);
                }
            }
            return instance;
        }
        var layout = ((ClassRecord)record).Layout;
        var plain = layout.Class;
        return plain.Fill(instance, [.. plain.Members.Zip(layout.Places, Field)]);

        object? Field(PlainClass.Member member, int place) => place >= 0
            ? ValueOf(record.Values[place], member.Type)
            : member.IsOptional || !(needsAllFields || plain.IsFixed)
                ? null
                : throw Nrbf.Damaged($"it lacks the field {member.Name} of {plain.Type}");
    }
}
