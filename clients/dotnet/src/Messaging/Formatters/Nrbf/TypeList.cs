using System.Runtime.CompilerServices;
using System.Runtime.Serialization;
using System.Text;

namespace Handfast.Messaging;

/// <summary>
/// The types that a body may name: strings, primitives, GUIDs, the listed types, the declared types of their fields,
/// and arrays of all these. A name from a body is only compared with theirs, and never given to the runtime.
/// </summary>
internal sealed class TypeList
{
    public const string Mscorlib = "mscorlib, Version=4.0.0.0, Culture=neutral, PublicKeyToken=b77a5c561934e089";

    private const int ShownMax = 200;

    private readonly Dictionary<string, Type> byName = [];

    /// <exception cref="SerializationException">A type is not plain, or two have the same name.</exception>
    public TypeList(IReadOnlyList<Type> listed)
    {
        Listed = listed;
        foreach (var type in Nrbf.PrimitiveTypes.Concat([typeof(string), typeof(object), typeof(Guid), .. listed]))
        {
            Add(type, 0);
        }
    }

    public IReadOnlyList<Type> Listed { get; }

    /// <summary>The name that .NET Framework has for a type, with the assemblies of its type arguments.</summary>
    public static string NameOf(Type type)
    {
        if (type.IsArray)
        {
            return NameOf(ElementOf(type)) + "[]";
        }
        if (!type.IsGenericType)
        {
            return type.FullName!;
        }
        var arguments = type.GetGenericArguments().Select(each => $"[{NameOf(each)}, {AssemblyOf(each)}]");
        return $"{type.GetGenericTypeDefinition().FullName}[{string.Join(",", arguments)}]";
    }

    public static string AssemblyOf(Type type) => type.IsArray
        ? AssemblyOf(ElementOf(type))
        : type.GetCustomAttributes(false).OfType<TypeForwardedFromAttribute>().FirstOrDefault()?.AssemblyFullName
            ?? (PlainClass.IsOfRuntime(type) ? Mscorlib : type.Assembly.FullName!);

    public static Type ElementOf(Type array) => array == array.GetElementType()!.MakeArrayType()
        ? array.GetElementType()!
        : throw new SerializationException(
            $"BinaryMessageFormatter cannot take {array}; use arrays of one dimension that start at zero");

    /// <summary>Cuts a name from a body to a length that suits an error.</summary>
    public static string Shown(string name) => name.Length <= ShownMax ? name : name.Substring(0, ShownMax) + "...";

    public Type Find(string name)
    {
        var plain = WithoutAssemblies(name);
        var depth = 0;
        for (; plain.EndsWith("[]", StringComparison.Ordinal); plain = plain.Substring(0, plain.Length - 2))
        {
            depth += depth < Nrbf.DepthMax ? 1 : throw Nrbf.TooLarge();
        }
        return byName.TryGetValue(plain, out var type)
            ? Enumerable.Range(0, depth).Aggregate(type, (element, _) => element.MakeArrayType())
            : throw Nrbf.Damaged($"it has the type {Shown(plain)}, which is not in HandfastSettings.BinaryTypes");
    }

    /// <summary>Turns <c>List`1[[Line, Shop, Version=1.0.0.0]]</c> into <c>List`1[[Line]]</c>.</summary>
    private static string WithoutAssemblies(string name)
    {
        var plain = new StringBuilder();
        var (depth, isInAssembly) = (0, false);
        foreach (var letter in name)
        {
            depth += letter switch { '[' => 1, ']' => -1, _ => 0 };
            isInAssembly = letter != ']' && (isInAssembly || (letter == ',' && depth % 2 == 0));
            plain.Append(letter, isInAssembly ? 0 : 1);
        }
        return plain.ToString();
    }

    /// <summary>Only a generic type whose field has ever longer type arguments reaches the limit.</summary>
    private void Add(Type type, int genericDepth)
    {
        if (type.IsArray)
        {
            Add(ElementOf(type), genericDepth);
            return;
        }
        var inner = Nullable.GetUnderlyingType(type);
        var members = type == typeof(string) || type.IsAbstract || inner is not null ? [] : PlainClass.Of(type).Members;
        var name = genericDepth <= Nrbf.DepthMax ? WithoutAssemblies(NameOf(type)) : throw Nrbf.TooLarge();
        if (byName.TryGetValue(name, out var known))
        {
            if (known != type)
            {
                throw new SerializationException($"two assemblies have a type {name}; list only one of them");
            }
            return;
        }
        byName[name] = type;
        foreach (var declared in inner is null ? members.Select(member => member.Type) : [inner])
        {
            Add(declared, type.IsGenericType ? genericDepth + 1 : 0);
        }
    }
}
