package handfast.jms;

import jakarta.jms.JMSException;
import jakarta.jms.MessageEOFException;
import jakarta.jms.MessageFormatException;
import jakarta.jms.StreamMessage;
import java.util.ArrayList;
import java.util.List;

/** A message whose body is a sequence of values. A read that fails does not advance, so it can be tried again. */
final class JmsStreamMessage extends JmsMessage implements StreamMessage {
    private interface Conversion<T> {
        T apply(Object value) throws MessageFormatException;
    }

    private final List<Object> values = new ArrayList<>();
    private int position;
    /** How much of the current value {@link #readBytes} has returned, or -1 if it has not begun. */
    private int bytesRead = -1;

    /** Returns the live list. */
    List<Object> values() {
        return values;
    }

    @Override
    Object body() throws MessageFormatException {
        throw new MessageFormatException("the body of a StreamMessage can be read only value by value");
    }

    @Override
    void rewind() {
        super.rewind();
        position = 0;
        bytesRead = -1;
    }

    @Override
    public void reset() {
        rewind();
    }

    @Override
    public void clearBody() {
        super.clearBody();
        values.clear();
    }

    private Object current() throws JMSException {
        checkReadable();
        if (position == values.size()) {
            throw new MessageEOFException("the message has no more values");
        }
        return values.get(position);
    }

    private <T> T read(Conversion<T> conversion) throws JMSException {
        Object value = current();
        if (bytesRead >= 0) {
            throw new MessageFormatException("a byte array is partly read; call readBytes until it returns less");
        }
        T converted = conversion.apply(value);
        position++;
        return converted;
    }

    @Override
    public int readBytes(byte[] buffer) throws JMSException {
        byte[] bytes = Conversions.toBytes(current());
        int count = -1;
        if (bytes != null && bytesRead < bytes.length) {
            int from = Math.max(bytesRead, 0);
            count = Math.min(buffer.length, bytes.length - from);
            System.arraycopy(bytes, from, buffer, 0, count);
            bytesRead = from + count;
        }
        if (count < buffer.length) {
            position++;
            bytesRead = -1;
        }
        return count;
    }

    @Override
    public Object readObject() throws JMSException {
        return read(Conversions::copy);
    }

    @Override
    public void writeObject(Object value) throws JMSException {
        checkWritable();
        ValueType.of(value);
        values.add(Conversions.copy(value));
    }

    @Override
    public boolean readBoolean() throws JMSException {
        return read(Conversions::toBoolean);
    }

    @Override
    public void writeBoolean(boolean value) throws JMSException {
        writeObject(value);
    }

    @Override
    public byte readByte() throws JMSException {
        return read(Conversions::toByte);
    }

    @Override
    public void writeByte(byte value) throws JMSException {
        writeObject(value);
    }

    @Override
    public short readShort() throws JMSException {
        return read(Conversions::toShort);
    }

    @Override
    public void writeShort(short value) throws JMSException {
        writeObject(value);
    }

    @Override
    public char readChar() throws JMSException {
        return read(Conversions::toChar);
    }

    @Override
    public void writeChar(char value) throws JMSException {
        writeObject(value);
    }

    @Override
    public int readInt() throws JMSException {
        return read(Conversions::toInt);
    }

    @Override
    public void writeInt(int value) throws JMSException {
        writeObject(value);
    }

    @Override
    public long readLong() throws JMSException {
        return read(Conversions::toLong);
    }

    @Override
    public void writeLong(long value) throws JMSException {
        writeObject(value);
    }

    @Override
    public float readFloat() throws JMSException {
        return read(Conversions::toFloat);
    }

    @Override
    public void writeFloat(float value) throws JMSException {
        writeObject(value);
    }

    @Override
    public double readDouble() throws JMSException {
        return read(Conversions::toDouble);
    }

    @Override
    public void writeDouble(double value) throws JMSException {
        writeObject(value);
    }

    @Override
    public String readString() throws JMSException {
        return read(Conversions::toText);
    }

    @Override
    public void writeString(String value) throws JMSException {
        writeObject(value);
    }

    @Override
    public void writeBytes(byte[] value) throws JMSException {
        writeObject(value);
    }

    @Override
    public void writeBytes(byte[] value, int offset, int length) throws JMSException {
        writeObject(Conversions.slice(value, offset, length));
    }
}
