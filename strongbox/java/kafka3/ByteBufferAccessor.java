package org.apache.kafka.common.protocol;

import java.nio.ByteBuffer;
import java.util.List;
import org.apache.kafka.common.protocol.types.RawTaggedField;
import org.apache.kafka.common.utils.ByteUtils;

/**
 * Replaces Kafka 3.9's class of this name, adding Kafka 4.4's limits on the lengths that a request
 * declares.
 *
 * <p>Kafka 3.9 allocates memory for as many elements as a request declares (CVE-2026-111108), and
 * for any number of unknown tagged fields (CVE-2026-111115), even before the sender is
 * authenticated.
 */
public class ByteBufferAccessor implements Readable, Writable {
    private static final int MAX_ELEMENTS = 1_000_000;
    private static final int MAX_UNKNOWN_FIELDS = 10_000;

    private final ByteBuffer buf;

    public ByteBufferAccessor(ByteBuffer buf) {
        this.buf = buf;
    }

    /**
     * Returns the remaining bytes, capped. Code that reads an array uses the value as the array's
     * maximum length; other callers only test whether any bytes remain.
     */
    @Override
    public int remaining() {
        return Math.min(buf.remaining(), MAX_ELEMENTS);
    }

    @Override
    public List<RawTaggedField> readUnknownTaggedField(
            List<RawTaggedField> unknowns, int tag, int size) {
        if (unknowns != null && unknowns.size() >= MAX_UNKNOWN_FIELDS) {
            throw new RuntimeException("More than " + MAX_UNKNOWN_FIELDS + " unknown fields");
        }
        return Readable.super.readUnknownTaggedField(unknowns, tag, size);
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
            throw new RuntimeException(
                    length + " bytes were to come, and " + buf.remaining() + " are there");
        }
        byte[] bytes = new byte[length];
        buf.get(bytes);
        return bytes;
    }

    @Override
    public ByteBuffer readByteBuffer(int length) {
        ByteBuffer bytes = buf.slice().limit(length);
        buf.position(buf.position() + length);
        return bytes;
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
