using System.Collections.Concurrent;
using System.Xml;
using System.Xml.Serialization;

namespace Handfast.Messaging;

/// <summary>Writes bodies with <see cref="XmlSerializer"/>, in UTF-8.</summary>
/// <remarks>It reads the target types, and the types that it has written itself.</remarks>
public class XmlMessageFormatter : IMessageFormatter
{
    private ConcurrentDictionary<Type, bool> written = new();

    public XmlMessageFormatter()
    {
    }

    public XmlMessageFormatter(string[] targetTypeNames) => TargetTypeNames = targetTypeNames;

    public XmlMessageFormatter(Type[] targetTypes) => TargetTypes = targetTypes;

    public string[] TargetTypeNames { get; set => field = Check.NotNull(value, nameof(value)); } = [];

    public Type[] TargetTypes { get; set => field = Check.NotNull(value, nameof(value)); } = [];

    public bool CanRead(Message message)
    {
        var serializers = Serializers();
        try
        {
            using var reader = Open(message);
            return serializers.Exists(serializer => serializer.CanDeserialize(reader));
        }
        catch (XmlException)
        {
            return false;
        }
    }

    public object? Read(Message message)
    {
        var serializers = Serializers();
        using var reader = Open(message);
        var fitting = serializers.Find(serializer => serializer.CanDeserialize(reader))
            ?? throw new InvalidOperationException(
                $"no target type of the formatter has the root element <{reader.Name}>; add one to TargetTypes");
        return fitting.Deserialize(reader);
    }

    public void Write(Message message, object obj)
    {
        Check.NotNull(message, nameof(message));
        var type = Check.NotNull(obj, nameof(obj)).GetType();
        var stream = new MemoryStream();
        using (var writer = new BodyWriter(stream) { Formatting = Formatting.Indented })
        {
            new XmlSerializer(type).Serialize(writer, obj);
        }
        written[type] = true;
        message.SetBody(stream.ToArray(), 0);
    }

    public object Clone() =>
        new XmlMessageFormatter(TargetTypes) { TargetTypeNames = TargetTypeNames, written = new(written) };

    /// <summary>The stream may be behind a prefix of the program's own, or inside the XML.</summary>
    private static XmlTextReader Open(Message message)
    {
        var stream = Check.NotNull(message, nameof(message)).BodyStream;
        var position = stream.CanSeek && stream.Position < stream.Length ? stream.Position : 0;
        var bytes = message.BodyBytes();
        if (position > 0)
        {
            stream.Position = position;
        }
        return Open(bytes, position > 0 && !BeginsWithXml(bytes) ? (int)position : 0);
    }

    private static bool BeginsWithXml(byte[] bytes)
    {
        try
        {
            using var reader = Open(bytes, 0);
            return reader.IsStartElement();
        }
        catch (XmlException)
        {
            return false;
        }
    }

    private static XmlTextReader Open(byte[] bytes, int from) =>
        new(new MemoryStream(bytes, from, bytes.Length - from))
        {
            DtdProcessing = DtdProcessing.Prohibit,
            WhitespaceHandling = WhitespaceHandling.Significant,
            XmlResolver = null,
        };

    // The runtime caches the code of these serializers by type.
    private List<XmlSerializer> Serializers()
    {
        var named = TargetTypeNames.Select(name => Type.GetType(name, throwOnError: true)!);
        var all = TargetTypes.Concat(named).Concat(written.Keys).Select(type => new XmlSerializer(type)).ToList();
        return all.Count > 0
            ? all
            : throw new InvalidOperationException("the formatter has no target type; set TargetTypes");
    }

    /// <summary>Produces the declaration of .NET Framework and no byte order mark on every runtime.</summary>
    private sealed class BodyWriter(Stream stream) : XmlTextWriter(stream, null)
    {
        /// <summary>Escapes carriage returns, which a conforming parser such as a trigger's would drop.</summary>
        public override void WriteString(string? text)
        {
            var lines = text?.Split('\r') ?? [""];
            base.WriteString(lines[0]);
            foreach (var line in lines.Skip(1))
            {
                WriteCharEntity('\r');
                base.WriteString(line);
            }
        }
    }
}
