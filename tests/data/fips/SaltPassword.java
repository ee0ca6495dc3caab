import org.apache.kafka.common.security.scram.internals.ScramFormatter;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;

/** Prints the shortest password that Kafka's client can salt with both SCRAM mechanisms. */
public class SaltPassword {
    public static void main(String[] arguments) throws Exception {
        for (int length = 1; length <= 64; length++) {
            try {
                for (ScramMechanism mechanism : ScramMechanism.values()) {
                    new ScramFormatter(mechanism).saltedPassword("x".repeat(length), new byte[32], 2);
                }
                System.out.println(length);
                return;
            } catch (Exception | Error refused) {
                // Bouncy Castle and SunPKCS11 throw different types.
            }
        }
    }
}
