using System.Collections;
using System.ComponentModel;
using System.Data.Common;
using System.Globalization;
using System.Text.RegularExpressions;

namespace Handfast;

/// <summary>Whose statement has failed: the program's, or one of the script's.</summary>
internal enum Step
{
    Work = Wire.DatabaseErrorStep.Work,
    Open = Wire.DatabaseErrorStep.Open,
    Close = Wire.DatabaseErrorStep.Close,
    Commit = Wire.DatabaseErrorStep.Commit,
    RollBack = Wire.DatabaseErrorStep.RollBack,
}

/// <summary>The facts of a driver's exception, which the server classifies (P170).</summary>
/// <param name="Cause">The exception.</param>
/// <param name="Database">"postgres", "mysql" or "sqlite", if the driver's name tells.</param>
/// <param name="State">The SQLSTATE, if the driver reports one.</param>
/// <param name="Number">The database's own error number, which is SQLite's primary result code.</param>
/// <param name="IsDisconnect">Whether the driver reports that it has no connection.</param>
internal sealed record DatabaseError(
    DbException Cause, string? Database, string? State, string? Number, bool IsDisconnect)
{
    private const int MessageBytesMax = 1_000;

    /// <summary>The texts with which a check of the script and a probe fail.</summary>
    private const string OwnText =
        @"handfast_[a-z_]+|this is a copy of the database that the Handfast server uses, in transaction \d+";

    /// <summary>Returns the database's error among the causes of this one, or null.</summary>
    public static DatabaseError? In(Exception? error) => AllIn(error).FirstOrDefault();

    public static IEnumerable<DatabaseError> AllIn(Exception? error) =>
        Verdict.Causes(error).OfType<DbException>().Where(each => !IsOutOfTurn(each)).Select(Of);

    /// <summary>Whether the driver may have refused a command by itself, because a reader is open.</summary>
    public static bool IsOutOfTurn(Exception error) =>
        error is InvalidOperationException || error.GetType().Name == "NpgsqlOperationInProgressException";

    /// <summary>Reads the most derived property of this name, because a driver may hide that of its base.</summary>
    public static object? Property(object? owner, string name)
    {
        for (var type = owner?.GetType(); type is not null; type = type.BaseType)
        {
            if (Array.Find(type.GetProperties(), each => each.Name == name && each.DeclaringType == type) is { } found)
            {
                return found.GetValue(owner);
            }
        }
        return null;
    }

    public bool HasState(string prefix) => State?.StartsWith(prefix, StringComparison.Ordinal) == true;

    /// <param name="step">The step in which it has occurred.</param>
    /// <param name="resources">The transaction's databases, of which one may have reported it.</param>
    /// <param name="hidesText">Whether its text may quote an encrypted message (S24).</param>
    public Proto Encode(Step step, IEnumerable<Enlisted> resources, bool hidesText)
    {
        var resource = resources.FirstOrDefault(each => each.IsOdbc || each.Database == Database);
        var isTimeout = HasState("HYT") || Cause.InnerException is TimeoutException
            || (Database is null && State is null && Property(Cause, "IsTransient") is true);
        var condition = isTimeout ? Wire.DatabaseErrorCondition.Timeout
            : IsDisconnect ? Wire.DatabaseErrorCondition.Connection
            : Wire.DatabaseErrorCondition.Answered;
        var isWithheld = hidesText && step != Step.Open;
        var whole = Property(Cause, "MessageText") as string ?? Cause.Message;
        var text = isWithheld ? Regex.Match(whole, OwnText).Value : whole;
        return new Proto().Number(Wire.DatabaseError.Condition, condition).Number(Wire.DatabaseError.Step, (int)step)
            // The dialect of an ODBC resource takes precedence over the codes of its database.
            .Text(Wire.DatabaseError.Database, resource is { IsOdbc: true } ? null : Database)
            .Text(Wire.DatabaseError.Resource, resource?.Name)
            .Text(Wire.DatabaseError.Sqlstate, State).Text(Wire.DatabaseError.Number, Number)
            .Text(Wire.DatabaseError.Routine, Property(Cause, "Routine") as string)
            .Flag(Wire.DatabaseError.Withheld, isWithheld)
            .Text(Wire.DatabaseError.Message, Location.Cut(text, MessageBytesMax));
    }

    private static DatabaseError Of(DbException error)
    {
        // ODBC has the codes and the name of the driver in the first of its records.
        var record = (Property(error, "Errors") as IEnumerable)?.Cast<object>().FirstOrDefault();
        var state = (Property(record, "SQLState") ?? Property(error, "SqlState")) as string;
        var native = Property(record, "NativeError");
        var driver = $"{error.GetType().FullName} {Property(record, "Source")}".ToUpperInvariant();
        var database = Regex.IsMatch(driver, "NPGSQL|POSTGRES|PSQL|PODBC") ? "postgres"
            : Regex.IsMatch(driver, "MYSQL|MARIA|M[AY]ODBC") ? "mysql"
            : driver.Contains("SQLITE") ? "sqlite"
            : null;
        var number = database switch
        {
            "postgres" => null,
            "sqlite" => Masked(native ?? Property(error, "SqliteErrorCode") ?? Property(error, "ErrorCode"), 0xFF),
            _ => Masked(native ?? Property(error, "Number"), -1),
        };
        // MySQL's drivers report a failure to connect as 1042, often without its cause.
        var isDisconnect = state?.StartsWith("08", StringComparison.Ordinal) == true
            || (database, number) is ("mysql", "1042")
            // ODBC names no driver if it could not connect, and MariaDB's then has only a general SQLSTATE.
            || (error.GetType().Name == "OdbcException" && Property(record, "Source") is "")
            || (database == "postgres" && state is null && error.Message.Contains("pool has been exhausted"))
            // A SocketException is one of these, and so is the cause of SqlClient's network errors and timeouts.
            || Verdict.Causes(error).Any(cause => cause is Win32Exception or IOException);
        // These two classes are ODBC's own, and PostgreSQL's errors have nothing but their SQLSTATE.
        var isOfDriver = database == "postgres" && Regex.IsMatch(state ?? "", "^(HY[^T]|IM)");
        return new(error, database, isOfDriver ? null : state, number, isDisconnect);
    }

    private static string? Masked(object? value, int mask) =>
        value is int or Enum && Convert.ToInt32(value, CultureInfo.InvariantCulture) is > 0 and var number
            ? (number & mask).ToString(CultureInfo.InvariantCulture)
            : null;
}
