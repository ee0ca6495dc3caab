package strongbox;

/** Redacts, escapes and truncates client-supplied text for audit records. */
final class AuditText {
    /**
     * The size limit of one value in JSON. A record has at most four such values beside its first
     * resource.
     */
    private static final int MAX_BYTES = 1_500;
    private static final int ESCAPE_BYTES = 7;

    private AuditText() {}

    /** Masks secrets in free text. Names of principals and resources are not passed through it. */
    static String redacted(String text) {
        try {
            return printable(Redactor.redact(text));
        } catch (RuntimeException | StackOverflowError failed) {
            return "withheld, as it could not be redacted";
        }
    }

    /** Escapes characters that control a terminal or reorder text, and truncates the result. */
    static String printable(String text) {
        StringBuilder safe = new StringBuilder();
        int bytes = 0;
        for (char character : text.toCharArray()) {
            bytes += bytes(character);
            if (bytes > MAX_BYTES) {
                break;
            }
            safe.append(
                    isPrintable(character)
                            ? String.valueOf(character)
                            : String.format("\\u%04x", (int) character));
        }
        return safe.toString();
    }

    /** Returns an upper bound for the size of {@link #printable} text in JSON. */
    static int bytes(String text) {
        int bytes = 0;
        for (int index = 0; index < text.length() && bytes < MAX_BYTES; index++) {
            bytes += bytes(text.charAt(index));
        }
        return bytes;
    }

    private static int bytes(char character) {
        return !isPrintable(character)
                ? ESCAPE_BYTES
                : character > '~' ? 3 : character == '"' || character == '\\' ? 2 : 1;
    }

    private static boolean isPrintable(char character) {
        return switch (Character.getType(character)) {
            case Character.CONTROL, Character.FORMAT, Character.SURROGATE, Character.LINE_SEPARATOR,
                    Character.PARAGRAPH_SEPARATOR -> false;
            default -> true;
        };
    }
}
