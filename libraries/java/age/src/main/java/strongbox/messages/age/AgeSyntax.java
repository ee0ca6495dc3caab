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
 * Tells a damaged age file from a well-formed one, without any identity.
 *
 * <p>Libraries for age differ in what they call damaged and what they call another recipient's. A
 * reader refuses the first and waits for the second, so docs/message-format.md has the rule.
 */
final class AgeSyntax {
    private static final int PAYLOAD = 64; // bytes: a nonce, the data key and a tag
    private static final Pattern ARGUMENT = Pattern.compile("[!-~]+");
    private static final int COLUMNS = 64;
    private static final int KEY = 32; // bytes of a share, of a wrapped file key and of the MAC

    private AgeSyntax() {}

    /**
     * Whether this can be a data key that was wrapped to some recipients.
     *
     * @throws GeneralSecurityException for a share of low order, or when Java lacks X25519.
     */
    static boolean isWellFormed(byte[] file) throws GeneralSecurityException {
        String header = new String(file, 0, Math.max(file.length - PAYLOAD, 0), ISO_8859_1);
        List<String> lines = Arrays.asList(header.split("\n", -1));
        int mac = lines.size() - 2;
        if (mac < 2
                || !lines.get(0).equals(AgeFile.VERSION)
                || !lines.get(mac).startsWith("--- ")
                || !lines.get(mac + 1).isEmpty()) {
            return false;
        }
        try {
            for (Iterator<String> rest = lines.subList(1, mac).iterator(); rest.hasNext(); ) {
                String[] words = rest.next().split(" ", -1);
                StringBuilder body = new StringBuilder();
                String line;
                do {
                    line = rest.next();
                    body.append(line);
                } while (line.length() == COLUMNS);
                if (line.length() > COLUMNS || !isStanza(words, decode(body.toString()))) {
                    return false;
                }
            }
            return decode(lines.get(mac).substring(4)).length == KEY;
        } catch (NoSuchElementException | IllegalArgumentException e) {
            return false;
        }
    }

    private static boolean isStanza(String[] words, byte[] body) throws GeneralSecurityException {
        if (words.length < 2
                || !words[0].equals("->")
                || !Arrays.stream(words).allMatch(ARGUMENT.asMatchPredicate())) {
            return false;
        }
        if (!words[1].equals("X25519")) {
            return !words[1].equals("scrypt");
        }
        if (words.length != 3 || body.length != KEY || decode(words[2]).length != KEY) {
            return false;
        }
        // With a point of low order the exchange fails, whatever the private key is.
        X25519.sharedSecret(new byte[KEY], decode(words[2]));
        return true;
    }

    /**
     * @throws IllegalArgumentException unless it is canonical base64 without padding.
     */
    private static byte[] decode(String text) {
        byte[] data = Base64.getDecoder().decode(text);
        if (!Base64.getEncoder().withoutPadding().encodeToString(data).equals(text)) {
            throw new IllegalArgumentException("not canonical base64");
        }
        return data;
    }
}
