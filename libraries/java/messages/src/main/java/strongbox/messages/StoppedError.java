package strongbox.messages;

/**
 * Thrown when work cannot continue although no record is at fault: a wait for the key service was
 * ended by a close, an interrupt or shutdown, the age identity is wrong, or a setting or a cipher
 * is missing. {@link PlaintextGuard} throws it in place of sending plaintext.
 *
 * <p>It is an Error, as handlers that skip bad records on an exception would skip good ones.
 * Afterwards, close the consumer: another poll in this thread blocks, as it would skip the record.
 * The next consumer reads what was not committed.
 */
public final class StoppedError extends Error {
    StoppedError(String message) {
        super(message);
    }
}
