package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.security.GeneralSecurityException;
import java.util.Arrays;
import java.util.Base64;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.regex.Pattern;

/**
 * Checks that an age file is well-formed, without any identity.
 *
 * <p>Libraries for age differ in which files they report as damaged and which as meant for another
 * recipient. A reader refuses the former and stops at the latter, so the message format defines
 * the rule.
 */
final class AgeSyntax {
    private static final int PAYLOAD_BYTES = 64; // bytes: a nonce, the data key and a tag
    private static final Pattern ARGUMENT = Pattern.compile("[!-~]+");
    private static final int COLUMNS = 64;
    private static final int KEY_BYTES =
            32; // bytes of a share, of a wrapped file key and of the MAC

    private AgeSyntax() {}

    /**
     * Whether the file has the form of a data key that was wrapped to some recipients.
     *
     * @throws GeneralSecurityException for a share of low order, or when Java lacks X25519.
     */
    static boolean isWellFormed(byte[] file) throws GeneralSecurityException {
        String header = new String(file, 0, Math.max(file.length - PAYLOAD_BYTES, 0), ISO_8859_1);
        List<String> lines = Arrays.asList(header.split("\n", -1));
        int macLine = lines.size() - 2;
        if (macLine < 2
                || !lines.get(0).equals(AgeFile.VERSION)
                || !lines.get(macLine).startsWith("--- ")
                || !lines.get(macLine + 1).isEmpty()) {
            return false;
        }
        try {
            for (Iterator<String> rest = lines.subList(1, macLine).iterator(); rest.hasNext(); ) {
                String[] fields = rest.next().split(" ", -1);
                StringBuilder body = new StringBuilder();
                String line;
                do {
                    line = rest.next();
                    body.append(line);
                } while (line.length() == COLUMNS);
                if (line.length() > COLUMNS || !isStanza(fields, decode(body.toString()))) {
                    return false;
                }
            }
            return decode(lines.get(macLine).substring(4)).length == KEY_BYTES;
        } catch (NoSuchElementException | IllegalArgumentException e) {
            return false;
        }
    }

    private static boolean isStanza(String[] fields, byte[] body) throws GeneralSecurityException {
        if (fields.length < 2
                || !fields[0].equals("->")
                || !Arrays.stream(fields).allMatch(ARGUMENT.asMatchPredicate())) {
            return false;
        }
        if (!fields[1].equals("X25519")) {
            return !fields[1].equals("scrypt");
        }
        if (fields.length != 3
                || body.length != KEY_BYTES
                || decode(fields[2]).length != KEY_BYTES) {
            return false;
        }
        // With a point of low order the exchange fails, whatever the private key is.
        X25519.sharedSecret(new byte[KEY_BYTES], decode(fields[2]));
        return true;
    }

    /**
     * Decodes base64.
     *
     * @throws IllegalArgumentException unless the text is canonical and has no padding.
     */
    private static byte[] decode(String text) {
        byte[] data = Base64.getDecoder().decode(text);
        if (!Base64.getEncoder().withoutPadding().encodeToString(data).equals(text)) {
            throw new IllegalArgumentException("not canonical base64");
        }
        return data;
    }
}
