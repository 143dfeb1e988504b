using System.Globalization;

namespace Handfast.Messaging.Tests;

internal enum Urgency : short
{
    Low,
    High = 300,
}

[Serializable]
internal abstract class Document(string author)
{
    private readonly string author = author;

    public override string ToString() => author;
}

[Serializable]
internal sealed record Line(string Article, Invoice Owner);

[Serializable]
internal record struct Price(decimal Amount, Line? Of);

/// <summary>A body with each kind of field that <see cref="BinaryMessageFormatter"/> takes, and with cycles.</summary>
[Serializable]
internal sealed class Invoice() : Document("Müller")
{
    public Guid Id;
    public DateTime Due;
    public int? Discount;
    public Urgency? Urgency;
    public Price Total;
    public List<Line> Lines = [];
    public object?[] Notes = [];

    [NonSerialized]
    public string? Cache;

    public static Invoice Sample()
    {
        var invoice = new Invoice
        {
            Id = new("0f8fad5b-d9cb-469f-a165-70867728950e"),
            Due = new(2026, 3, 4, 5, 6, 7, DateTimeKind.Utc),
            Discount = 5,
            Urgency = Tests.Urgency.High,
            Notes = ["lamp", null, null, 'é', new[] { new[] { 1, 2 } }],
            Cache = "not sent",
        };
        invoice.Lines.AddRange([new("lamp", invoice), new("desk", invoice)]);
        invoice.Total = new(-12.50m, invoice.Lines[1]);
        return invoice;
    }

    public override string ToString() => string.Join(
        "|", base.ToString(), Id, Due.ToString("o", CultureInfo.InvariantCulture), Discount, Urgency,
        Total.Amount.ToString(CultureInfo.InvariantCulture), ReferenceEquals(Total.Of, Lines[1]),
        string.Join(",", Lines.Select(line => line.Owner == this ? line.Article : "")),
        string.Join(",", Notes.Select(note => note is int[][] rows ? string.Join("+", rows[0]) : $"{note}")));
}
