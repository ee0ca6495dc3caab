package strongbox;

/** Why a batch for an encrypted topic is refused. The texts have nothing that a client chose. */
enum Refusal {
    PLAINTEXT("a value that is not encrypted", "produce with strongbox's encrypting serializer"),
    MALFORMED(
            "a damaged message, or one of an unknown version",
            "send what strongbox's encrypting serializer returns, unchanged"),
    OTHER_TOPIC(
            "a message that was encrypted for another topic",
            "encrypt it for this one, or declare this one in that topic's mirrors"),
    OLD_FORMAT("a batch in a format older than Kafka 0.11", "upgrade the client"),
    UNREADABLE("a damaged batch", "check the client's compression"),
    TOO_LARGE("a request that is too large when decompressed", "send smaller batches");

    final String cause;
    private final String fix;

    Refusal(String cause, String fix) {
        this.cause = cause;
        this.fix = fix;
    }

    /** Returns the message for the producer. The live check of `verify` knows its beginning. */
    String describe(String topic) {
        return "strongbox: topic " + topic + " is encrypted, and the broker refused " + cause
                + ": " + fix;
    }

    void unless(boolean condition) {
        if (!condition) {
            throw new Thrown(this);
        }
    }

    /** Ends the check of a batch. */
    static final class Thrown extends RuntimeException {
        final Refusal refusal;

        Thrown(Refusal refusal) {
            super(refusal.cause, null, false, false);
            this.refusal = refusal;
        }
    }
}
