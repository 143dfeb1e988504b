namespace Handfast.SelfTest;

/// <summary>Runs checks, and prints a line for each.</summary>
internal sealed class Report(TextWriter output)
{
    private int passed;
    private int failed;
    private int skipped;

    /// <summary>Fails the running check unless the values are equal.</summary>
    public static void Expect(string what, object expected, object? found)
    {
        if (!expected.Equals(found))
        {
            throw new InvalidOperationException($"{what}: expected '{expected}', found '{found}'");
        }
    }

    /// <summary>Returns false if the check has thrown.</summary>
    public bool Check(string name, Action check)
    {
        try
        {
            check();
        }
        catch (Exception error)
        {
            failed++;
            output.WriteLine($"FAILED   {name}: {error}");
            return false;
        }
        passed++;
        output.WriteLine($"ok       {name}");
        return true;
    }

    public void Skip(string name, string reason)
    {
        skipped++;
        output.WriteLine($"skipped  {name}: {reason}");
    }

    /// <summary>Prints the totals, and returns the exit code.</summary>
    public int Finish()
    {
        output.WriteLine($"{passed} passed, {failed} failed, {skipped} skipped");
        return failed == 0 ? 0 : 1;
    }
}
