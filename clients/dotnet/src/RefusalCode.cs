namespace Handfast;

/// <summary>Why a request was refused: <c>Refusal.Code</c> of <c>handfast.proto</c>.</summary>
public enum RefusalCode
{
    /// <summary>The server has given no reason.</summary>
    Unspecified = Wire.RefusalCode.Unspecified,

    /// <summary>The request or one of its values is not valid.</summary>
    Invalid = Wire.RefusalCode.Invalid,

    /// <summary>There is no such queue.</summary>
    QueueNotFound = Wire.RefusalCode.QueueNotFound,

    /// <summary>There is a queue of this name already.</summary>
    QueueExists = Wire.RefusalCode.QueueExists,

    /// <summary>The queue has an exclusive reader, or a transaction holds the message.</summary>
    SharingViolation = Wire.RefusalCode.SharingViolation,

    /// <summary>The transaction has ended, or the server does not know it.</summary>
    TransactionNotActive = Wire.RefusalCode.TransactionNotActive,

    /// <summary>The server has rolled the transaction back.</summary>
    RolledBack = Wire.RefusalCode.RolledBack,

    /// <summary>The branch exists already.</summary>
    DuplicateXid = Wire.RefusalCode.DuplicateXid,

    /// <summary>The server is at one of its limits.</summary>
    TooMuch = Wire.RefusalCode.TooMuch,

    /// <summary>The server's disk is full.</summary>
    NoSpace = Wire.RefusalCode.NoSpace,

    /// <summary>A transaction that is in doubt prevents the request.</summary>
    InDoubt = Wire.RefusalCode.InDoubt,

    /// <summary>Another producer has taken the name over.</summary>
    ProducerFenced = Wire.RefusalCode.ProducerFenced,

    /// <summary>The producer's sequence number is ahead of the server's.</summary>
    ProducerGap = Wire.RefusalCode.ProducerGap,

    /// <summary>The server has no record of the producer.</summary>
    ProducerUnknown = Wire.RefusalCode.ProducerUnknown,

    /// <summary>There is no such message, resource or transaction.</summary>
    NotFound = Wire.RefusalCode.NotFound,

    /// <summary>A registered resource is not available.</summary>
    Resource = Wire.RefusalCode.Resource,

    /// <summary>The transaction is being committed.</summary>
    CommitUnderWay = Wire.RefusalCode.CommitUnderWay,

    /// <summary>A database has recorded another outcome.</summary>
    DatabaseDisagrees = Wire.RefusalCode.DatabaseDisagrees,

    /// <summary>The server does not know whether the request has taken effect.</summary>
    Unknown = Wire.RefusalCode.Unknown,

    /// <summary>The server is not the leader of its cluster.</summary>
    NotLeader = Wire.RefusalCode.NotLeader,

    /// <summary>The server is shutting down.</summary>
    Stopping = Wire.RefusalCode.Stopping,

    /// <summary>This kind of server does not serve the request.</summary>
    NotHere = Wire.RefusalCode.NotHere,

    /// <summary>The producer's name was used for other messages.</summary>
    ProducerDiverged = Wire.RefusalCode.ProducerDiverged,

    /// <summary>The queue is at its quota.</summary>
    QueueFull = Wire.RefusalCode.QueueFull,

    /// <summary>A message or a request is too large.</summary>
    TooLarge = Wire.RefusalCode.TooLarge,

    /// <summary>The queue refuses messages until an operator opens it.</summary>
    Closed = Wire.RefusalCode.Closed,

    /// <summary>The ID of an idempotent send was used for other messages.</summary>
    IdUsed = Wire.RefusalCode.IdUsed,

    /// <summary>The server is in no directory.</summary>
    NoDirectory = Wire.RefusalCode.NoDirectory,

    /// <summary>The key is missing or wrong, the user lacks a permission, or the server is not trusted.</summary>
    AccessDenied = Wire.RefusalCode.AccessDenied,

    /// <summary>The queue takes only messages with a valid signature of their sender.</summary>
    BadSignature = Wire.RefusalCode.BadSignature,

    /// <summary>The queue takes only encrypted messages.</summary>
    BadEncryption = Wire.RefusalCode.BadEncryption,

    /// <summary>An operator has committed the prepared branch.</summary>
    HeuristicCommit = Wire.RefusalCode.HeuristicCommit,

    /// <summary>An operator has rolled back the prepared branch.</summary>
    HeuristicRollback = Wire.RefusalCode.HeuristicRollback,

    /// <summary>The token is used, forged, late or of another server.</summary>
    TokenInvalid = Wire.RefusalCode.TokenInvalid,

    /// <summary>The database's transaction has rolled back, or has never run Handfast's statements.</summary>
    MarkerAbsent = Wire.RefusalCode.MarkerAbsent,

    /// <summary>The selector is malformed, or its queue has strict order.</summary>
    SelectorInvalid = Wire.RefusalCode.SelectorInvalid,
}
