using System.ComponentModel;

namespace Handfast.Messaging;

/// <summary>A change of one trustee's permissions. The three kinds of rights are parts of one bit mask.</summary>
public class AccessControlEntry
{
    private const int CustomBits = 0xFFFF;
    private const int StandardBits = (int)StandardAccessRights.All;
    private const int GenericBits = unchecked((int)0xF0000000);

    private Trustee? trustee;

    public AccessControlEntry()
    {
    }

    public AccessControlEntry(Trustee trustee) => Trustee = trustee;

    public AccessControlEntry(
        Trustee trustee,
        GenericAccessRights genericAccessRights,
        StandardAccessRights standardAccessRights,
        AccessControlEntryType entryType)
        : this(trustee)
    {
        GenericAccessRights = genericAccessRights;
        StandardAccessRights = standardAccessRights;
        EntryType = entryType;
    }

    public AccessControlEntryType EntryType { get; set => field = Arguments.Defined(value); } =
        AccessControlEntryType.Allow;

    public GenericAccessRights GenericAccessRights
    {
        get => (GenericAccessRights)(Mask & GenericBits);
        set => Replace(GenericBits, (int)value);
    }

    public StandardAccessRights StandardAccessRights
    {
        get => (StandardAccessRights)(Mask & StandardBits);
        set => Replace(StandardBits, (int)value);
    }

    public Trustee? Trustee { get => trustee; set => trustee = Check.NotNull(value, nameof(value)); }

    /// <summary>All rights of the entry, with each generic one replaced by those that it stands for.</summary>
    internal MessageQueueAccessRights Rights =>
        ((MessageQueueAccessRights)Mask & MessageQueueAccessRights.FullControl)
        | If(GenericAccessRights.All, MessageQueueAccessRights.FullControl)
        | If(GenericAccessRights.Read, MessageQueueAccessRights.GenericRead)
        | If(GenericAccessRights.Write, MessageQueueAccessRights.GenericWrite);

    protected int CustomAccessRights { get => Mask & CustomBits; set => Replace(CustomBits, value); }

    private protected int Mask { get; set; }

    private MessageQueueAccessRights If(GenericAccessRights generic, MessageQueueAccessRights rights) =>
        (GenericAccessRights & generic) != 0 ? rights : 0;

    private void Replace(int bits, int value) => Mask = (value & ~bits) == 0
        ? (Mask & ~bits) | value
        : throw new InvalidEnumArgumentException($"0x{value:X} has bits that are no rights of this kind");
}

/// <summary>A change of one trustee's permissions on a queue.</summary>
public class MessageQueueAccessControlEntry : AccessControlEntry
{
    public MessageQueueAccessControlEntry(Trustee trustee, MessageQueueAccessRights rights)
        : base(trustee) => MessageQueueAccessRights = rights;

    public MessageQueueAccessControlEntry(
        Trustee trustee, MessageQueueAccessRights rights, AccessControlEntryType entryType)
        : this(trustee, rights) => EntryType = entryType;

    public MessageQueueAccessRights MessageQueueAccessRights
    {
        get => (MessageQueueAccessRights)Mask;
        set => Mask = (int)value;
    }
}
