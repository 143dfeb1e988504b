using System.Runtime.Serialization;
using System.Runtime.Serialization.Formatters;
using Handfast.Tests;
using static Handfast.Messaging.Tests.Msmq;

#pragma warning disable SYSLIB0050 // The formatter's options have obsolete types.

namespace Handfast.Messaging.Tests;

/// <summary>Bodies in the format of <c>BinaryFormatter</c>, on a runtime that lacks it.</summary>
internal static class BinaryFormatterTests
{
    private const string Header = "0001000000ffffffff0100000000000000";
    private const string End = "0b";

    /// <summary>What Mono writes for <see cref="Invoice.Sample"/> in an assembly Shop.</summary>
    private static readonly byte[] FromMono = Convert.FromBase64String("""
        AAEAAAD/////AQAAAAAAAAAMAgAAADtTaG9wLCBWZXJzaW9uPTAuMC4wLjAsIEN1bHR1cmU9bmV1dHJhbCwgUHVibGljS2V5VG9rZW49bnVsbAUB
        AAAAIEhhbmRmYXN0Lk1lc3NhZ2luZy5UZXN0cy5JbnZvaWNlCAAAAAJJZANEdWUIRGlzY291bnQHVXJnZW5jeQVUb3RhbAVMaW5lcwVOb3Rlcw9E
        b2N1bWVudCthdXRob3IDAAMEBAMFAQtTeXN0ZW0uR3VpZA0MU3lzdGVtLkludDMyIEhhbmRmYXN0Lk1lc3NhZ2luZy5UZXN0cy5VcmdlbmN5AgAA
        AB5IYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuUHJpY2UCAAAAf1N5c3RlbS5Db2xsZWN0aW9ucy5HZW5lcmljLkxpc3RgMVtbSGFuZGZhc3QuTWVz
        c2FnaW5nLlRlc3RzLkxpbmUsIFNob3AsIFZlcnNpb249MC4wLjAuMCwgQ3VsdHVyZT1uZXV0cmFsLCBQdWJsaWNLZXlUb2tlbj1udWxsXV0CAAAA
        BP3///8LU3lzdGVtLkd1aWQLAAAAAl9hAl9iAl9jAl9kAl9lAl9mAl9nAl9oAl9pAl9qAl9rAAAAAAAAAAAAAAAIBwcCAgICAgICAlutjw/L2Z9G
        oWVwhncolQ6ASSq+q3neSAgIBQAAAAX8////IEhhbmRmYXN0Lk1lc3NhZ2luZy5UZXN0cy5VcmdlbmN5AQAAAAd2YWx1ZV9fAAcCAAAALAEF+///
        /x5IYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuUHJpY2UCAAAAFzxBbW91bnQ+a19fQmFja2luZ0ZpZWxkEzxPZj5rX19CYWNraW5nRmllbGQABAUd
        SGFuZGZhc3QuTWVzc2FnaW5nLlRlc3RzLkxpbmUCAAAAAgAAAAYtMTIuNTAJBgAAAAkHAAAACQgAAAAGCQAAAAdNw7xsbGVyBQYAAAAdSGFuZGZh
        c3QuTWVzc2FnaW5nLlRlc3RzLkxpbmUCAAAAGDxBcnRpY2xlPmtfX0JhY2tpbmdGaWVsZBY8T3duZXI+a19fQmFja2luZ0ZpZWxkAQQgSGFuZGZh
        c3QuTWVzc2FnaW5nLlRlc3RzLkludm9pY2UCAAAAAgAAAAYKAAAABGRlc2sJAQAAAAQHAAAAf1N5c3RlbS5Db2xsZWN0aW9ucy5HZW5lcmljLkxp
        c3RgMVtbSGFuZGZhc3QuTWVzc2FnaW5nLlRlc3RzLkxpbmUsIFNob3AsIFZlcnNpb249MC4wLjAuMCwgQ3VsdHVyZT1uZXV0cmFsLCBQdWJsaWNL
        ZXlUb2tlbj1udWxsXV0DAAAABl9pdGVtcwVfc2l6ZQhfdmVyc2lvbgQAAB9IYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuTGluZVtdAgAAAAgICQwA
        AAACAAAAAQAAABAIAAAABQAAAAYNAAAABGxhbXANAggDw6kJDgAAAAcMAAAAAAEAAAAEAAAABB1IYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuTGlu
        ZQIAAAAJDwAAAAkGAAAADQIHDgAAAAEBAAAAAQAAAAcICREAAAABDwAAAAYAAAAJDQAAAAkBAAAADxEAAAACAAAACAEAAAACAAAACw==
        """);

    /// <summary>The same with <c>TypesWhenNeeded</c>.</summary>
    private static readonly byte[] FromMonoWithoutTypes = Convert.FromBase64String("""
        AAEAAAD/////AQAAAAAAAAAMAgAAADtTaG9wLCBWZXJzaW9uPTAuMC4wLjAsIEN1bHR1cmU9bmV1dHJhbCwgUHVibGljS2V5VG9rZW49bnVsbAMB
        AAAAIEhhbmRmYXN0Lk1lc3NhZ2luZy5UZXN0cy5JbnZvaWNlCAAAAAJJZANEdWUIRGlzY291bnQHVXJnZW5jeQVUb3RhbAVMaW5lcwVOb3Rlcw9E
        b2N1bWVudCthdXRob3ICAAAAAv3///8LU3lzdGVtLkd1aWQLAAAAAl9hAl9iAl9jAl9kAl9lAl9mAl9nAl9oAl9pAl9qAl9rW62PD8vZn0ahZXCG
        dyiVDoBJKr6red5ICAgFAAAAA/z///8gSGFuZGZhc3QuTWVzc2FnaW5nLlRlc3RzLlVyZ2VuY3kBAAAAB3ZhbHVlX18CAAAALAED+////x5IYW5k
        ZmFzdC5NZXNzYWdpbmcuVGVzdHMuUHJpY2UCAAAAFzxBbW91bnQ+a19fQmFja2luZ0ZpZWxkEzxPZj5rX19CYWNraW5nRmllbGQCAAAABi0xMi41
        MAkGAAAACQcAAAAJCAAAAAYJAAAAB03DvGxsZXIDBgAAAB1IYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuTGluZQIAAAAYPEFydGljbGU+a19fQmFj
        a2luZ0ZpZWxkFjxPd25lcj5rX19CYWNraW5nRmllbGQCAAAABgoAAAAEZGVzawkBAAAAAgcAAAB/U3lzdGVtLkNvbGxlY3Rpb25zLkdlbmVyaWMu
        TGlzdGAxW1tIYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuTGluZSwgU2hvcCwgVmVyc2lvbj0wLjAuMC4wLCBDdWx0dXJlPW5ldXRyYWwsIFB1Ymxp
        Y0tleVRva2VuPW51bGxdXQMAAAAGX2l0ZW1zBV9zaXplCF92ZXJzaW9uCQwAAAACAAAAAQAAABAIAAAABQAAAAYNAAAABGxhbXANAggDw6kJDgAA
        AAcMAAAAAAEAAAAEAAAABB1IYW5kZmFzdC5NZXNzYWdpbmcuVGVzdHMuTGluZQIAAAAJDwAAAAkGAAAADQIHDgAAAAEBAAAAAQAAAAcICREAAAAB
        DwAAAAYAAAAJDQAAAAkBAAAADxEAAAACAAAACAEAAAACAAAACw==
        """);

    private static readonly object[] Values =
    [
        true, (byte)200, 'é', -12.50m, decimal.MaxValue, 1.5, (short)-2, 3, 4L, (sbyte)-5, 6.5f, TimeSpan.FromHours(-7),
        new DateTime(2026, 3, 4, 5, 6, 7), (ushort)8, 9u, ulong.MaxValue, "grüße 😀", "", Guid.NewGuid(),
    ];

    [Test]
    public static void StringsPrimitivesAndTheirArraysNeedNoList()
    {
        var queue = NewQueue();
        queue.Formatter = new BinaryMessageFormatter();
        queue.Send(Values);
        Assert.Equal(768, queue.Peek().BodyType);
        Assert.Equal(Values, queue.Receive().Body);
        foreach (var value in Values)
        {
            var array = Array.CreateInstance(value.GetType(), 2);
            array.SetValue(value, 1);
            Assert.Equal(value, Read(Write(value)));
            Assert.Equal(array, Read(Write(array)));
            Assert.Equal(array.GetType(), Read(Write(array)).GetType());
        }
    }

    [Test]
    public static void SimpleBodiesHaveTheBytesThatMonoWrites()
    {
        (object Value, string Record)[] vectors =
        [
            ("grüße 😀", "06010000000c6772c3bcc39f6520f09f9880"),
            (3, "04010000000c53797374656d2e496e74333201000000076d5f76616c7565000803000000"),
            (new[] { 0, 3 }, "0f0100000002000000080000000003000000"),
            (-12.50m, "04010000000e53797374656d2e446563696d616c0400000005666c616773026869026c6f036d6964"
                + "00000000080808080000028000000000e204000000000000"),
            (new DateTime(2026, 3, 4, 5, 6, 7, DateTimeKind.Utc),
                "04010000000f53797374656d2e4461746554696d6502000000057469636b73086461746544617461"
                + "0000091080492abeab79de0880492abeab79de48"),
        ];
        Array.ForEach(vectors, each => Assert.Equal(Header + each.Record + End, Bytes.Hex(Write(each.Value))));
    }

    [Test]
    public static void AListedClassIsReadWithItsCyclesFromEachWriter()
    {
        HandfastSettings.BinaryTypes = [typeof(Invoice)];
        foreach (var body in new[] { FromMono, FromMonoWithoutTypes, Write(Invoice.Sample()) })
        {
            var invoice = (Invoice)Read(body);
            Assert.Equal((Invoice.Sample().ToString(), null), (invoice.ToString(), invoice.Cache));
        }
    }

    [Test]
    public static void ATypeThatOnlyTheBodyNamesIsNotCreated()
    {
        HandfastSettings.BinaryTypes = [typeof(Invoice)];
        var message = new Message();
        message.Formatter = new BinaryMessageFormatter();
        message.Formatter.Write(message, new Invoice { Notes = [new Link()] });
        var error = Assert.Throws<SerializationException>(() => _ = message.Body);
        Assert.Contains("+Link, which is not in HandfastSettings.BinaryTypes", error.Message);
        HandfastSettings.BinaryTypes = [typeof(Invoice), typeof(Link)];
        Assert.True(message.Body is Invoice { Notes: [Link] });
    }

    [Test]
    public static void ATypeThatIsMoreThanItsFieldsIsNeitherListedNorWritten()
    {
        (object Value, string Reason)[] refused =
        [
            (new Order(), "lacks [Serializable]"), (new WithCallback(), "callback"), (new int[1, 1], "one dimension"),
            (new WithHook(), "IDeserializationCallback"), (new Dictionary<int, int>(), "not supported"),
        ];
        foreach (var (value, reason) in refused)
        {
            Assert.Contains(reason, Assert.Throws<SerializationException>(() => Write(value)).Message);
            Assert.Throws<SerializationException>(() => HandfastSettings.BinaryTypes = [value.GetType()]);
        }
    }

    [Test]
    public static void AFieldThatTheSenderLacksIsAnErrorOnlyInTheFullFormat()
    {
        HandfastSettings.BinaryTypes = [typeof(Invoice)];
        var body = FromMono.ToArray();
        "Rebate_1"u8.CopyTo(body.AsSpan(body.AsSpan().IndexOf("Discount"u8)));
        Assert.True(Read(body) is Invoice { Discount: null, Urgency: Urgency.High });
        var error = Assert.Throws<SerializationException>(() => Read(body, FormatterAssemblyStyle.Full));
        Assert.Contains("lacks the field Discount", error.Message);
    }

    [Test]
    public static void ALongChainOfObjectsIsNotDeep()
    {
        HandfastSettings.BinaryTypes = [typeof(Link)];
        var chain = Enumerable.Range(0, 50_000).Aggregate((Link?)null, (next, _) => new() { Next = next });
        var length = 0;
        for (var link = (Link?)Read(Write(chain!)); link is not null; link = link.Next)
        {
            length++;
        }
        Assert.Equal(50_000, length);
    }

    [Test]
    public static void ABodyBeyondTheLimitsIsRefusedBeforeItCostsMemory()
    {
        (string Records, string Reason)[] bodies =
        [
            ("1001000000ffffff7f0effffff7f", "more than 4000000"), // 2^31 - 1 nulls
            ("0f01000000ffffff7f09", "cut off"), // as many numbers
            ("0601000000ffffffff07", "cut off"), // a string of that length
            ("04010000000141ffffff7f", "cut off"), // a class with as many members
            (string.Concat(Enumerable.Range(1, 100).Select(id => $"10{id:x2}00000001000000")), "nests more than"),
        ];
        foreach (var (records, reason) in bodies)
        {
            var (body, before) = (Bytes.FromHex(Header + records + End), GC.GetAllocatedBytesForCurrentThread());
            Assert.Contains(reason, Assert.Throws<SerializationException>(() => Read(body)).Message);
            Assert.True(GC.GetAllocatedBytesForCurrentThread() - before < 1 << 20);
        }
        Assert.Throws<SerializationException>(() => Write(new string[Nrbf.ValuesMax]));
    }

    [Test]
    public static void MutatedBodiesAreReadOrRefusedWithTheDocumentedException() => Mutate(5_000);

    [Test(Nightly = "it takes half a minute")]
    public static void ManyMutatedBodiesAreReadOrRefusedWithTheDocumentedException() => Mutate(300_000);

    private static void Mutate(int rounds)
    {
        HandfastSettings.BinaryTypes = [typeof(Invoice)];
        var constants = Values.Where(value => value is not Guid).ToArray();
        byte[][] seeds = [FromMono, FromMonoWithoutTypes, Write(constants), Write("é😀".ToCharArray()), Write(1.5m)];
        var (random, outcomes) = (new Random(1), new SortedSet<string>());
        for (var round = 0; round < rounds; round++)
        {
            var body = seeds[round % seeds.Length].ToList();
            for (var changes = random.Next(1, 4); changes > 0; changes--)
            {
                var (at, from) = (random.Next(body.Count), random.Next(body.Count));
                var length = Math.Min(random.Next(1, 10), body.Count - from);
                switch (random.Next(4))
                {
                    case 0: body[at] = (byte)random.Next(256); break;
                    case 1: body[at] = (byte)random.Next(20); break; // a code or an id
                    case 2: body.InsertRange(at, body.GetRange(from, length)); break;
                    default: body.RemoveRange(from, length); break;
                }
            }
            try
            {
                Read([.. body]);
                outcomes.Add("read");
            }
            catch (Exception error)
            {
                Assert.True(error is SerializationException, $"{Bytes.Hex(body)} is refused properly: {error}");
                outcomes.Add("refused");
            }
        }
        Assert.Equal("read refused", string.Join(' ', outcomes));
    }

    private static byte[] Write(object value)
    {
        var message = new Message();
        new BinaryMessageFormatter().Write(message, value);
        return message.BodyBytes();
    }

    private static object Read(byte[] body, FormatterAssemblyStyle style = FormatterAssemblyStyle.Simple) =>
        new BinaryMessageFormatter { TopObjectFormat = style }
            .Read(new() { BodyType = 768, BodyStream = new MemoryStream(body) })!;

    [Serializable]
    private sealed class Link
    {
        public Link? Next { get; set; }
    }

    [Serializable]
    private sealed class WithCallback
    {
        public StreamingContextStates State { get; private set; }

        [OnDeserialized]
        private void Restore(StreamingContext context) => State = context.State;
    }

    [Serializable]
    private sealed class WithHook : IDeserializationCallback
    {
        public void OnDeserialization(object? sender) => throw new InvalidOperationException("this must not run");
    }
}
