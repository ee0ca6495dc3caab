import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;

/**
 * Runs other programs of this folder in one JVM. Each line of its input has a program's name and
 * arguments, separated by tabs. Prints "done" after the program's own output.
 */
public class ProgramRunner {
    public static void main(String[] unused) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] words = line.split("\t");
            String[] args = Arrays.copyOfRange(words, 1, words.length);
            switch (words[0]) {
                case "MutualTlsServer" -> MutualTlsServer.main(args);
                case "TlsHandshake" -> TlsHandshake.main(args);
                default -> throw new IllegalArgumentException(words[0]);
            }
            System.out.println("done");
        }
    }
}
