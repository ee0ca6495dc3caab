package strongbox;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

import static java.nio.charset.StandardCharsets.UTF_8;

/**
 * Answers each line of standard input, which has a command and its arguments. Arguments and answers
 * are in base64; a failure begins with "!".
 */
final class RedactLines {
    private static final List<Pattern> PATTERNS =
            Arrays.stream(Rules.PATTERNS).map(rule -> Pattern.compile(rule[1])).toList();

    public static void main(String[] arguments) throws IOException {
        Redactor.check();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ", -1);
            List<String> texts = Arrays.stream(words).skip(1).map(RedactLines::decode).toList();
            try {
                String answer = switch (words[0]) {
                    case "redact" -> Redactor.redact(texts.get(0));
                    case "apply-all" -> applyAll(texts.get(0));
                    default -> classify(texts.get(0), texts.subList(1, texts.size()));
                };
                System.out.println(Base64.getEncoder().encodeToString(answer.getBytes(UTF_8)));
            } catch (IllegalStateException | StackOverflowError e) {
                System.out.println("! " + e);
            }
        }
    }

    private static String decode(String word) {
        return new String(Base64.getDecoder().decode(word), UTF_8);
    }

    private static String applyAll(String text) {
        for (Pattern pattern : PATTERNS) {
            text = Redactor.mask(pattern, text);
        }
        return text;
    }

    private static String classify(String regex, List<String> texts) {
        Pattern pattern = Pattern.compile(regex);
        Prefilter prefilter = new Prefilter(regex);
        return texts.stream()
                .map(text -> classify(pattern, prefilter, text))
                .collect(Collectors.joining(" "));
    }

    /** Says whether the pattern masks anything in the text, and whether its prefilter skips it. */
    private static String classify(Pattern pattern, Prefilter prefilter, String text) {
        boolean isMasked;
        try {
            isMasked = !Redactor.mask(pattern, text).equals(text);
        } catch (IllegalStateException tooSlow) {
            return "slow";
        }
        if (prefilter.mayMatch(text)) {
            return isMasked ? "masked" : "searched";
        }
        return isMasked ? "leaked" : "skipped";
    }
}
