package strongbox.messages;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;

import java.math.BigInteger;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Random signatures rarely have a short number, so these cases are fixed. */
class DerSignatureTest {
    private static final String FULL = "ff".repeat(32);

    @ParameterizedTest
    @CsvSource({
        "01,02,3006020101020102",
        "80,7f,30070202008002017f",
        "0100,ff,300802020100020200ff"
    })
    void shortNumbersArePaddedOnlyInTheHead(String r, String s, String der) {
        assertConverts(r, s, der);
        assertConverts(FULL, FULL, "3046022100" + FULL + "022100" + FULL);
    }

    private static void assertConverts(String r, String s, String der) {
        BigInteger first = new BigInteger(r, 16);
        BigInteger second = new BigInteger(s, 16);
        assertArrayEquals(bytes(der), DerSignature.encode(first, second));
        assertArrayEquals(
                bytes(String.format("%064x%064x", first, second)), DerSignature.decode(bytes(der)));
    }

    private static byte[] bytes(String hex) {
        byte[] data = new byte[hex.length() / 2];
        for (int at = 0; at < data.length; at++) {
            data[at] = (byte) Integer.parseInt(hex.substring(2 * at, 2 * at + 2), 16);
        }
        return data;
    }
}
