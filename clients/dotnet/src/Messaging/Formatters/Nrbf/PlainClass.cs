using System.Collections;
using System.Collections.Concurrent;
using System.Reflection;
using System.Runtime.Serialization;

#pragma warning disable SYSLIB0050 // The format consists of the fields that these APIs select and name.

namespace Handfast.Messaging;

/// <summary>A class, struct or enum that is no more than its fields, so reading it runs none of its methods.</summary>
internal sealed class PlainClass
{
    private const BindingFlags OwnMethods =
        BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    private static readonly ConcurrentDictionary<Type, PlainClass> Known = new();

    private static readonly Type[] Callbacks =
    [
        typeof(OnSerializingAttribute), typeof(OnSerializedAttribute), typeof(OnDeserializingAttribute),
        typeof(OnDeserializedAttribute),
    ];

    private readonly FieldInfo[] fields = [];

    private PlainClass(Type type)
    {
        Type = type;
        if (type == typeof(decimal))
        {
            Members = [.. ((string[])["flags", "hi", "lo", "mid"]).Select(name => new Member(name, typeof(int)))];
        }
        else if (type == typeof(DateTime))
        {
            Members = [new("ticks", typeof(long)), new("dateData", typeof(ulong), IsOptional: true)];
        }
        else
        {
            fields = Obstacle(type) is { } obstacle
                ? throw new SerializationException($"BinaryMessageFormatter cannot take {type}, which {obstacle}")
                : [.. FormatterServices.GetSerializableMembers(type).Cast<FieldInfo>()];
            Members = [.. fields.Select(each => new Member(
                each.Name, each.FieldType, each.IsDefined(typeof(OptionalFieldAttribute), inherit: false)))];
        }
    }

    public Type Type { get; }

    public Member[] Members { get; }

    /// <summary>Whether the type is the runtime's, whose members never change.</summary>
    public bool IsFixed => IsOfRuntime(Type) || Type.IsEnum;

    /// <exception cref="SerializationException">The type is not plain.</exception>
    public static PlainClass Of(Type type) => Known.GetOrAdd(type, static type => new(type));

    public static bool IsOfRuntime(Type type) => type.Assembly == typeof(object).Assembly;

    public int IndexOf(string name) => Array.FindIndex(Members, member => member.Name == name);

    public object?[] ValuesOf(object instance) => instance switch
    {
        decimal number when decimal.GetBits(number) is var bits => [bits[3], bits[2], bits[0], bits[1]],
        DateTime time => [time.Ticks, Nrbf.BitsOf(time)],
        _ => [.. fields.Select(each => each.GetValue(instance))],
    };

    /// <summary>Calls no constructor.</summary>
    public object Allocate() => FormatterServices.GetUninitializedObject(Type);

    /// <summary>Returns the instance, or a new one for a decimal or a time. Null leaves a field its default.</summary>
    public object Fill(object instance, object?[] values)
    {
        switch (instance)
        {
            case decimal:
                return new decimal([(int)values[2]!, (int)values[3]!, (int)values[1]!, (int)values[0]!]);
            case DateTime:
                return values[1] is ulong bits ? Nrbf.TimeOf(bits) : new DateTime((long)values[0]!);
        }
        for (var at = 0; at < fields.Length; at++)
        {
            fields[at].SetValue(instance, values[at]);
        }
        var isWhole = !IsList(Type)
            || (values[IndexOf("_items")] is Array items && (uint)((IList)instance).Count <= items.Length);
        return isWhole ? instance : throw Nrbf.Damaged("a list lacks some of its elements");
    }

    private static bool IsList(Type type) => type.IsGenericType && type.GetGenericTypeDefinition() == typeof(List<>);

    private static string? Obstacle(Type type)
    {
        if (type.IsEnum || Nrbf.IsPrimitive(type) || IsList(type) || type == typeof(Guid) || type == typeof(object))
        {
            return null;
        }
        const string Remedy = "; use arrays, lists and plain classes, or XmlMessageFormatter";
        for (var level = type; level != typeof(object) && level != typeof(ValueType); level = level.BaseType!)
        {
            if (level.ContainsGenericParameters || level.Namespace?.Split('.')[0] == "System")
            {
                return (level == type ? "is not supported" : $"derives from {level}") + Remedy;
            }
            if (!level.IsSerializable)
            {
                return level == type ? "lacks [Serializable]" : $"derives from {level} without [Serializable]";
            }
            if (level.GetMethods(OwnMethods).Any(method => Callbacks.Any(mark => method.IsDefined(mark, false))))
            {
                return "has a serialization callback" + Remedy;
            }
        }
        return new[] { typeof(ISerializable), typeof(IDeserializationCallback), typeof(IObjectReference) }
            .Where(hook => hook.IsAssignableFrom(type))
            .Select(hook => $"implements {hook.Name}{Remedy}")
            .FirstOrDefault();
    }

    public sealed record Member(string Name, Type Type, bool IsOptional = false);
}
