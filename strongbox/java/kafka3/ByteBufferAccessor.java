package org.apache.kafka.common.protocol;

import java.nio.ByteBuffer;
import java.util.List;
import org.apache.kafka.common.protocol.types.RawTaggedField;
import org.apache.kafka.common.utils.ByteUtils;

/**
 * In place of Kafka's own: as it, but for the limits that Kafka 4.4 has for what a request says of its
 * length.
 *
 * <p>Kafka 3.9 takes memory for as many elements as it says (CVE-2026-111108), and for any number of
 * unknown fields (CVE-2026-111115), also before it knows who sent it.
 */
public class ByteBufferAccessor implements Readable, Writable {
    private static final int MOST_ELEMENTS = 1_000_000;
    private static final int MOST_UNKNOWN = 10_000;

    private final ByteBuffer buf;

    public ByteBufferAccessor(ByteBuffer buf) {
        this.buf = buf;
    }

    /** Nobody asks for more than whether there is any, but who reads an array, for its longest. */
    @Override
    public int remaining() {
        return Math.min(buf.remaining(), MOST_ELEMENTS);
    }

    @Override
    public List<RawTaggedField> readUnknownTaggedField(List<RawTaggedField> before, int tag, int size) {
        if (before != null && before.size() >= MOST_UNKNOWN) {
            throw new RuntimeException("More than " + MOST_UNKNOWN + " unknown fields");
        }
        return Readable.super.readUnknownTaggedField(before, tag, size);
    }

    @Override
    public byte readByte() {
        return buf.get();
    }

    @Override
    public short readShort() {
        return buf.getShort();
    }

    @Override
    public int readInt() {
        return buf.getInt();
    }

    @Override
    public long readLong() {
        return buf.getLong();
    }

    @Override
    public double readDouble() {
        return buf.getDouble();
    }

    @Override
    public byte[] readArray(int length) {
        if (length > buf.remaining()) {
            throw new RuntimeException(length + " bytes were to come, and " + buf.remaining() + " are there");
        }
        byte[] read = new byte[length];
        buf.get(read);
        return read;
    }

    @Override
    public ByteBuffer readByteBuffer(int length) {
        ByteBuffer read = buf.slice().limit(length);
        buf.position(buf.position() + length);
        return read;
    }

    @Override
    public int readUnsignedVarint() {
        return ByteUtils.readUnsignedVarint(buf);
    }

    @Override
    public int readVarint() {
        return ByteUtils.readVarint(buf);
    }

    @Override
    public long readVarlong() {
        return ByteUtils.readVarlong(buf);
    }

    @Override
    public void writeByte(byte value) {
        buf.put(value);
    }

    @Override
    public void writeShort(short value) {
        buf.putShort(value);
    }

    @Override
    public void writeInt(int value) {
        buf.putInt(value);
    }

    @Override
    public void writeLong(long value) {
        buf.putLong(value);
    }

    @Override
    public void writeDouble(double value) {
        buf.putDouble(value);
    }

    @Override
    public void writeByteArray(byte[] value) {
        buf.put(value);
    }

    @Override
    public void writeByteBuffer(ByteBuffer value) {
        buf.put(value.duplicate());
    }

    @Override
    public void writeUnsignedVarint(int value) {
        ByteUtils.writeUnsignedVarint(value, buf);
    }

    @Override
    public void writeVarint(int value) {
        ByteUtils.writeVarint(value, buf);
    }

    @Override
    public void writeVarlong(long value) {
        ByteUtils.writeVarlong(value, buf);
    }

    public void flip() {
        buf.flip();
    }

    public ByteBuffer buffer() {
        return buf;
    }
}
