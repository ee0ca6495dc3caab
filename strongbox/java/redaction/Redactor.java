package strongbox;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Masks the secrets that the redaction rules match in a text. */
final class Redactor {
    private static final String MASK = "********";
    // Some patterns backtrack endlessly on crafted input, and any client controls part of the log.
    private static final int STEPS_PER_CHARACTER = 500;

    private record Rule(Pattern pattern, Prefilter prefilter) {}

    private static final Map<String, Rule> RULES = new LinkedHashMap<>();

    static {
        for (String[] rule : Rules.PATTERNS) {
            RULES.put(rule[0], new Rule(Pattern.compile(rule[1]), new Prefilter(rule[1])));
        }
    }

    private Redactor() {}

    /**
     * Returns the text with all matches of the rules masked.
     *
     * @throws RuntimeException or StackOverflowError when a rule could not scan the text; none of
     *     the text may be shown then.
     */
    static String redact(String text) {
        for (Rule rule : RULES.values()) {
            text = mask(rule, text);
        }
        return text;
    }

    /**
     * Tests each rule against its examples.
     *
     * @throws IllegalStateException naming a rule that fails one.
     */
    static void check() {
        for (String[] example : Rules.HIDDEN) {
            if (mask(RULES.get(example[0]), example[1]).contains(example[2])) {
                throw new IllegalStateException(
                        "rule " + example[0] + " does not hide its example");
            }
        }
        for (String[] example : Rules.SPARED) {
            if (!mask(RULES.get(example[0]), example[1]).equals(example[1])) {
                throw new IllegalStateException(
                        "rule " + example[0] + " does not spare its example");
            }
        }
    }

    private static String mask(Rule rule, String text) {
        return rule.prefilter().mayMatch(text) ? mask(rule.pattern(), text) : text;
    }

    /** Masks the matches of one pattern, without a prefilter. */
    static String mask(Pattern pattern, String text) {
        Matcher matcher = pattern.matcher(new Counted(text));
        return matcher.find() ? matcher.replaceAll(Redactor::replacementFor) : text;
    }

    private static String replacementFor(MatchResult match) {
        String prefix = match.groupCount() == 0 ? null : match.group(1);
        return Matcher.quoteReplacement(prefix == null ? MASK : prefix + MASK);
    }

    /** A text that throws after too many character reads, which bounds a pattern's running time. */
    private static final class Counted implements CharSequence {
        private final String text;
        private long stepsLeft;

        Counted(String text) {
            this.text = text;
            stepsLeft = (long) STEPS_PER_CHARACTER * (text.length() + 1);
        }

        @Override
        public char charAt(int index) {
            if (--stepsLeft < 0) {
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
