package strongbox.messages.custody;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;

/** Normalizes text files to UTF-8: some editors add a byte-order mark, or write UTF-16. */
public final class SavedText {
    private SavedText() {}

    /** Returns the text in UTF-8 without a byte-order mark. */
    public static byte[] utf8(byte[] data) {
        if (startsWith(data, 0xFF, 0xFE) || startsWith(data, 0xFE, 0xFF)) {
            return new String(data, UTF_16).getBytes(UTF_8);
        }
        return startsWith(data, 0xEF, 0xBB, 0xBF) ? Arrays.copyOfRange(data, 3, data.length) : data;
    }

    private static boolean startsWith(byte[] data, int... mark) {
        for (int index = 0; index < mark.length; index++) {
            if (index == data.length || data[index] != (byte) mark[index]) {
                return false;
            }
        }
        return true;
    }
}
