package handfast.jms;

import jakarta.jms.BytesMessage;
import jakarta.jms.JMSException;
import jakarta.jms.MessageEOFException;
import jakarta.jms.MessageFormatException;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.EOFException;
import java.io.IOException;

/** A message whose body is bytes, read and written as by DataInput and DataOutput. A failed read does not advance. */
final class JmsBytesMessage extends JmsMessage implements BytesMessage {
    private interface Read<T> {
        T from(DataInputStream in) throws IOException;
    }

    private interface Write {
        void to(DataOutputStream out) throws IOException;
    }

    /** What has been written, or null while the body is read-only. */
    private ByteArrayOutputStream written;
    private byte[] content;
    private ByteArrayInputStream unread;

    /** Creates an empty, write-only message. */
    JmsBytesMessage() {
        clearBody();
    }

    /** Creates a read-only message that takes over the array. */
    JmsBytesMessage(byte[] content) {
        this.content = content;
        rewind();
    }

    /** Returns the body in either mode. The array must not be changed. */
    byte[] content() {
        return written == null ? content : written.toByteArray();
    }

    @Override
    Object body() {
        byte[] body = content();
        return body.length == 0 ? null : body.clone();
    }

    @Override
    public <T> T getBody(Class<T> wanted) throws JMSException {
        rewind();
        return super.getBody(wanted);
    }

    @Override
    void rewind() {
        super.rewind();
        content = content();
        written = null;
        unread = new ByteArrayInputStream(content);
    }

    @Override
    public void reset() {
        rewind();
    }

    @Override
    public void clearBody() {
        super.clearBody();
        written = new ByteArrayOutputStream();
        content = null;
        unread = null;
    }

    @Override
    public long getBodyLength() throws JMSException {
        checkReadable();
        return content.length;
    }

    private <T> T read(Read<T> read) throws JMSException {
        checkReadable();
        unread.mark(0);
        try {
            return read.from(new DataInputStream(unread));
        } catch (EOFException end) {
            unread.reset();
            throw new MessageEOFException("the message has only " + unread.available() + " more bytes");
        } catch (IOException error) {
            unread.reset();
            throw Errors.linked(new MessageFormatException(error.getMessage()), error);
        }
    }

    private void write(Write write) throws JMSException {
        checkWritable();
        try {
            write.to(new DataOutputStream(written));
        } catch (IOException error) {
            throw Errors.linked(new MessageFormatException(error.getMessage()), error);
        }
    }

    @Override
    public int readBytes(byte[] buffer) throws JMSException {
        checkReadable();
        return readBytes(buffer, buffer.length);
    }

    @Override
    public int readBytes(byte[] buffer, int length) throws JMSException {
        return read(in -> in.read(buffer, 0, length));
    }

    @Override
    public int readUnsignedByte() throws JMSException {
        return read(DataInputStream::readUnsignedByte);
    }

    @Override
    public int readUnsignedShort() throws JMSException {
        return read(DataInputStream::readUnsignedShort);
    }

    @Override
    public String readUTF() throws JMSException {
        return read(in -> in.readUTF());
    }

    @Override
    public void writeUTF(String value) throws JMSException {
        write(out -> out.writeUTF(value));
    }

    @Override
    public boolean readBoolean() throws JMSException {
        return read(DataInputStream::readBoolean);
    }

    @Override
    public void writeBoolean(boolean value) throws JMSException {
        write(out -> out.writeBoolean(value));
    }

    @Override
    public byte readByte() throws JMSException {
        return read(DataInputStream::readByte);
    }

    @Override
    public void writeByte(byte value) throws JMSException {
        write(out -> out.writeByte(value));
    }

    @Override
    public short readShort() throws JMSException {
        return read(DataInputStream::readShort);
    }

    @Override
    public void writeShort(short value) throws JMSException {
        write(out -> out.writeShort(value));
    }

    @Override
    public char readChar() throws JMSException {
        return read(DataInputStream::readChar);
    }

    @Override
    public void writeChar(char value) throws JMSException {
        write(out -> out.writeChar(value));
    }

    @Override
    public int readInt() throws JMSException {
        return read(DataInputStream::readInt);
    }

    @Override
    public void writeInt(int value) throws JMSException {
        write(out -> out.writeInt(value));
    }

    @Override
    public long readLong() throws JMSException {
        return read(DataInputStream::readLong);
    }

    @Override
    public void writeLong(long value) throws JMSException {
        write(out -> out.writeLong(value));
    }

    @Override
    public float readFloat() throws JMSException {
        return read(DataInputStream::readFloat);
    }

    @Override
    public void writeFloat(float value) throws JMSException {
        write(out -> out.writeFloat(value));
    }

    @Override
    public double readDouble() throws JMSException {
        return read(DataInputStream::readDouble);
    }

    @Override
    public void writeDouble(double value) throws JMSException {
        write(out -> out.writeDouble(value));
    }

    @Override
    public void writeBytes(byte[] value) throws JMSException {
        write(out -> out.write(value));
    }

    @Override
    public void writeBytes(byte[] value, int offset, int length) throws JMSException {
        write(out -> out.write(value, offset, length));
    }

    @Override
    public void writeObject(Object value) throws JMSException {
        checkWritable();
        switch (ValueType.of(value)) {
            case BOOLEAN -> writeBoolean((Boolean) value);
            case BYTE -> writeByte((Byte) value);
            case SHORT -> writeShort((Short) value);
            case CHAR -> writeChar((Character) value);
            case INT -> writeInt((Integer) value);
            case LONG -> writeLong((Long) value);
            case FLOAT -> writeFloat((Float) value);
            case DOUBLE -> writeDouble((Double) value);
            case STRING -> writeUTF((String) value);
            case BYTES -> writeBytes((byte[]) value);
            default -> throw new NullPointerException("a BytesMessage cannot contain null");
        }
    }
}
