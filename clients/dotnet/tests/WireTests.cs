using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text.RegularExpressions;

namespace Handfast.Tests;

internal static class WireTests
{
    [Test]
    public static void TheGeneratedCodeIsThatOfTheProtoFile()
    {
        var definitions = Regex.Replace(Read("../../../protocol/wire/proto/handfast.proto"), @"//.*|\s", "");
        Assert.True(
            Read("../src/Protocol/Wire.cs").Contains(Bytes.Hex(SHA256.HashData(Bytes.Of(definitions)))),
            "Wire.cs is out of date; run the command in its first line");
    }

    private static string Read(string path, [CallerFilePath] string source = "") =>
        File.ReadAllText($"{Path.GetDirectoryName(source)}/{path}");
}
