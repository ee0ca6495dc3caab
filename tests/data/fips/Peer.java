import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Base64;
import java.util.Map;
import strongbox.messages.Decryptor;
import strongbox.messages.Encryptor;

/** Answers lines "encrypt TOPIC BASE64" or "decrypt TOPIC BASE64", with the settings in a file. */
public class Peer {
    public static void main(String[] arguments) throws Exception {
        Map<String, String> settings = Map.of("strongbox.settings.file", arguments[0]);
        Encryptor writer = Encryptor.of(settings);
        Decryptor reader = Decryptor.of(settings);
        for (String line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            String[] words = line.split(" ", -1);
            byte[] data = Base64.getDecoder().decode(words[2]);
            byte[] answer =
                    words[0].equals("encrypt")
                            ? writer.encrypt(data, words[1])
                            : reader.decrypt(data, words[1]);
            System.out.println(Base64.getEncoder().encodeToString(answer));
        }
    }
}
