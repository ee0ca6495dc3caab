package strongbox;

/** Makes text that clients choose safe for an audit record. */
final class AuditText {
    /** Of one value in JSON. A record has at most four such values beside its first resource. */
    private static final int MAX_BYTES = 1_500;
    private static final int ESCAPE_BYTES = 7;

    private AuditText() {}

    /** Masks secrets in free text; names of principals and resources stay as they are. */
    static String redacted(String text) {
        try {
            return printable(Redactor.redact(text));
        } catch (RuntimeException | StackOverflowError slow) {
            return "withheld, as it could not be redacted";
        }
    }

    /** Spells out characters that control a terminal or reorder text, and then truncates. */
    static String printable(String text) {
        StringBuilder safe = new StringBuilder();
        int bytes = 0;
        for (char each : text.toCharArray()) {
            bytes += bytes(each);
            if (bytes > MAX_BYTES) {
                break;
            }
            safe.append(isPrintable(each) ? String.valueOf(each) : String.format("\\u%04x", (int) each));
        }
        return safe.toString();
    }

    /** Returns an upper bound for the size of {@link #printable} text in JSON. */
    static int bytes(String text) {
        int bytes = 0;
        for (int at = 0; at < text.length() && bytes < MAX_BYTES; at++) {
            bytes += bytes(text.charAt(at));
        }
        return bytes;
    }

    private static int bytes(char each) {
        return !isPrintable(each) ? ESCAPE_BYTES : each > '~' ? 3 : each == '"' || each == '\\' ? 2 : 1;
    }

    private static boolean isPrintable(char each) {
        return switch (Character.getType(each)) {
            case Character.CONTROL, Character.FORMAT, Character.SURROGATE, Character.LINE_SEPARATOR,
                    Character.PARAGRAPH_SEPARATOR -> false;
            default -> true;
        };
    }
}
