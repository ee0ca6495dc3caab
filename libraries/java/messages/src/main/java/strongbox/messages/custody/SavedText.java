package strongbox.messages.custody;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

/** Text files must be in UTF-8, but some editors add a byte-order mark. */
public final class SavedText {
    /** Follows the name of a file in another encoding. */
    public static final String NOT_UTF_8 = " is not UTF-8 text: save it again with that encoding";

    private SavedText() {}

    /** Returns the data without UTF-8's byte-order mark. */
    public static byte[] withoutMark(byte[] data) {
        String bytes = new String(data, ISO_8859_1);
        return bytes.replaceFirst("^\\xEF\\xBB\\xBF", "").getBytes(ISO_8859_1);
    }
}
