namespace Handfast.Messaging;

// MSMQ's MQMoveMessage, which System.Messaging lacks.
public partial class MessageQueue
{
    /// <summary>
    /// Moves a message to another queue, such as the subqueue <c>orders;poison</c>, atomically. It keeps its id and
    /// properties, and gets a new lookup id.
    /// </summary>
    /// <remarks>If the target refuses the message, its transaction can only be rolled back.</remarks>
    /// <exception cref="InvalidOperationException">The message is gone, or a transaction has received it.</exception>
    public void Move(long lookupId, MessageQueue target) => Move(lookupId, target, Alone);

    /// <inheritdoc cref="Move(long, MessageQueue)"/>
    public void Move(long lookupId, MessageQueue target, MessageQueueTransaction transaction) =>
        Move(lookupId, target, SharedTransaction.Of(transaction));

    /// <inheritdoc cref="Move(long, MessageQueue)"/>
    public void Move(long lookupId, MessageQueue target, MessageQueueTransactionType transactionType) =>
        Move(lookupId, target, SharedTransaction.Of(transactionType));

    private void Move(long lookupId, MessageQueue target, SharedTransaction? work)
    {
        var name = Check.NotNull(target, nameof(target)).Location.Name;
        if (!Open(isReceive: true).Move(lookupId, name, work))
        {
            throw new InvalidOperationException($"{Path} has no message with the lookup id {lookupId}; "
                + "if a transaction has received it, roll that back first");
        }
    }
}
