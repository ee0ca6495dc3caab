package strongbox;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Masks in a text what the rules find. */
final class Redactor {
    private static final String MASK = "********";
    // Some patterns take for ever on texts made for it, and whoever connects writes some of the log.
    private static final int STEPS_PER_CHARACTER = 500;

    private static final Map<String, Pattern> PATTERNS = new LinkedHashMap<>();

    static {
        for (String[] rule : Rules.PATTERNS) {
            PATTERNS.put(rule[0], Pattern.compile(rule[1]));
        }
    }

    private Redactor() {}

    /**
     * @throws RuntimeException or StackOverflowError when a rule could not look through the text;
     *     nothing of it may be shown then.
     */
    static String redact(String text) {
        for (Pattern pattern : PATTERNS.values()) {
            text = mask(pattern, text);
        }
        return text;
    }

    /** @throws IllegalStateException naming a rule that does not do what its examples say. */
    static void check() {
        for (String[] example : Rules.HIDDEN) {
            if (mask(PATTERNS.get(example[0]), example[1]).contains(example[2])) {
                throw new IllegalStateException("rule " + example[0] + " does not hide its example");
            }
        }
        for (String[] example : Rules.SPARED) {
            if (!mask(PATTERNS.get(example[0]), example[1]).equals(example[1])) {
                throw new IllegalStateException("rule " + example[0] + " does not spare its example");
            }
        }
    }

    private static String mask(Pattern pattern, String text) {
        Matcher matcher = pattern.matcher(new Counted(text));
        return matcher.find() ? matcher.replaceAll(Redactor::masked) : text;
    }

    private static String masked(MatchResult found) {
        String kept = found.groupCount() == 0 ? null : found.group(1);
        return Matcher.quoteReplacement(kept == null ? MASK : kept + MASK);
    }

    /** A text that can be read only so many times. */
    private static final class Counted implements CharSequence {
        private final String text;
        private long steps;

        Counted(String text) {
            this.text = text;
            steps = (long) STEPS_PER_CHARACTER * (text.length() + 1);
        }

        @Override
        public char charAt(int index) {
            if (--steps < 0) {
                throw new IllegalStateException("a rule takes too long");
            }
            return text.charAt(index);
        }

        @Override
        public int length() {
            return text.length();
        }

        @Override
        public CharSequence subSequence(int start, int end) {
            return text.substring(start, end);
        }

        @Override
        public String toString() {
            return text;
        }
    }
}
