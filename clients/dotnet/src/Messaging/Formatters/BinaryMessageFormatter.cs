using System.Runtime.Serialization.Formatters;
using System.Runtime.Serialization.Formatters.Binary;

#pragma warning disable SYSLIB0011, SYSLIB0050, CA2300, CA2301 // Programs for .NET Framework rely on BinaryFormatter.

namespace Handfast.Messaging;

/// <summary>
/// Writes bodies in the format of <c>BinaryFormatter</c>. It reads strings, primitives, GUIDs, the types in
/// <see cref="HandfastSettings.BinaryTypes"/>, and arrays of these.
/// </summary>
/// <remarks>
/// If that list is empty and the runtime has a <c>BinaryFormatter</c>, as .NET Framework does, that one is used. It
/// takes all serializable types, and reading a body can then run code of its sender's choice.
/// </remarks>
public class BinaryMessageFormatter : IMessageFormatter
{
    private const int BodyType = 768;

    private static readonly Lazy<bool> RuntimeHasFormatter = new(() =>
    {
        try
        {
            new BinaryFormatter().Serialize(Stream.Null, "");
            return true;
        }
        catch (NotSupportedException)
        {
            return false;
        }
    });

    public BinaryMessageFormatter()
    {
    }

    public BinaryMessageFormatter(FormatterAssemblyStyle topObjectFormat, FormatterTypeStyle typeFormat) =>
        (TopObjectFormat, TypeFormat) = (topObjectFormat, typeFormat);

    public FormatterAssemblyStyle TopObjectFormat { get; set; } = FormatterAssemblyStyle.Simple;

    public FormatterTypeStyle TypeFormat { get; set; } = FormatterTypeStyle.TypesAlways;

    private static bool UsesRuntime => HandfastSettings.BinaryTypes.Count == 0 && RuntimeHasFormatter.Value;

    public bool CanRead(Message message) => Check.NotNull(message, nameof(message)).BodyType == BodyType;

    /// <exception cref="System.Runtime.Serialization.SerializationException">
    /// The body is damaged, exceeds a limit, or has a type that is not listed.
    /// </exception>
    public object? Read(Message message)
    {
        if (!CanRead(message))
        {
            throw new InvalidOperationException(
                $"the body has the type {message.BodyType}, so BinaryMessageFormatter has not written it");
        }
        var body = message.BodyBytes();
        return UsesRuntime
            ? Formatter().Deserialize(new MemoryStream(body))
            : ObjectBuilder.Read(body, HandfastSettings.BinaryTypeList, TopObjectFormat == FormatterAssemblyStyle.Full);
    }

    public void Write(Message message, object obj)
    {
        Check.NotNull(message, nameof(message));
        if (UsesRuntime)
        {
            var stream = new MemoryStream();
            Formatter().Serialize(stream, obj);
            message.SetBody(stream.ToArray(), BodyType);
        }
        else
        {
            message.SetBody(NrbfWriter.Write(Check.NotNull(obj, nameof(obj))), BodyType);
        }
    }

    public object Clone() => new BinaryMessageFormatter(TopObjectFormat, TypeFormat);

    private BinaryFormatter Formatter() => new() { AssemblyFormat = TopObjectFormat, TypeFormat = TypeFormat };
}
