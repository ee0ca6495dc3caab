package strongbox.messages;

/** Internal exception for a record that failed a check: names the check, and says what to do. */
final class Refusal extends Exception {
    final String reason;

    Refusal(String reason, String message) {
        super(message, null, false, false);
        this.reason = reason;
    }
}
