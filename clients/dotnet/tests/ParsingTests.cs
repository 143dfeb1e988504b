namespace Handfast.Tests;

/// <summary>The readers of addresses, files and responses.</summary>
internal static class ParsingTests
{
    [Test]
    public static void AUrlListsItsMembers()
    {
        Assert.Equal([new(true, "a", 1), new(true, "::1", 2)], Address.Parse("HTTPS://A:1,[::1]:2,a:1/"));
        Assert.Equal([new(false, "a", 80)], Address.Parse("http://a"));
        string[] bad = ["a:1", "http://", "http://a:0", "http://a,b:1", "http://a:1\n", "http://u:secret@a"];
        foreach (var url in bad)
        {
            var error = Assert.Throws<ArgumentException>(() => Address.Parse(url));
            Assert.True(!error.Message.Contains("secret"), error.Message);
        }
    }

    [Test]
    public static void AMemberCannotRedirectToThisHostOrWithoutTls()
    {
        var far = new Address(true, "alpha", 1801);
        Assert.Equal(new(true, "beta", 1801), far.Named("https://beta:1801"));
        Assert.Equal(null, far.Named("http://beta:1801") ?? far.Named("https://localhost:1801"));
    }

    [Test]
    public static void AMalformedResponseIsUnreadable()
    {
        byte[][] responses = [[0x08], [0x0a, 5, 1], [0x0b], [0x0a, .. Enumerable.Repeat<byte>(0xff, 9), 1]];
        Array.ForEach(responses, response => Assert.Throws<UnreadableException>(() => _ = new Fields(response)));
    }

    [Test]
    public static void TheKeyOfAnotherServerGoesOnlyToItsAddress()
    {
        string[] lines = ["#a:1:*:*:no", "a:2:*:*:other", @"a:*:handfast:handfast:k\:y"];
        Assert.Equal("k:y", ServiceKeys.KeyOf(new(true, "a", 1), lines));
        Assert.Equal(null, ServiceKeys.KeyOf(new(true, "b", 1), lines));
        var directory = TestServer.Shared.Directory;
        File.WriteAllText($"{directory}/berlin", "https://:hfk_1@a:1\n");
        Assert.Equal("hfk_1", Find("https://a:1"));
        Assert.Contains("no key was sent", Assert.Throws<JoinException>(() => Find("http://a:1")).Message);

        string? Find(string url) => ServiceKeys.FromSecretFile(directory, null, "berlin", Address.Parse(url));
    }

    [Test]
    public static void ALongReasonIsCutBetweenCharacters() =>
        Assert.Equal(new string('€', 682), Location.Shortened(new string('€', 1_000)));
}
