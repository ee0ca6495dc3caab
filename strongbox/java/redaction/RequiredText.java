package strongbox;

import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Derives short fragments from a pattern, such that every ASCII text with a match contains one of
 * them. For {@code (?:pin|code)=\d+}, they are {@code pin=\d} and {@code code=\d}.
 *
 * <p>A missing fragment would leak a secret, so each simplification admits more texts, never fewer:
 *
 * <ul>
 *   <li>Anchors and lookarounds count as satisfied.
 *   <li>Atomic groups, and lazy and possessive quantifiers, count as ordinary ones.
 *   <li>A fragment ends early where a repetition varies, or where there are too many alternatives.
 *   <li>A pattern with any syntax that is not listed here requires nothing.
 * </ul>
 *
 * <p>Java's own regular expressions decide which characters a literal or a class matches.
 */
final class RequiredText {
    static final int ASCII_CHARACTERS = 128;
    private static final int MAX_LENGTH = 8;
    private static final int MAX_FRAGMENTS = 64;

    private static final String ESCAPE = "\\\\[dDsSwWnrt \\p{Punct}]";
    private static final String LITERAL = "[^\\\\^$.|?*+()\\[\\]{}]";
    private static final String FLAT_CLASS =
            "\\[\\^?+(?:" + ESCAPE + "|(?!&&)[^\\\\\\[\\]])++\\]";
    private static final Pattern CHARACTER =
            Pattern.compile(String.join("|", LITERAL, "\\.", ESCAPE, FLAT_CLASS));
    private static final Pattern ANCHOR = Pattern.compile("[$^]|\\\\[bBAZ]");
    private static final Pattern LEADING_FLAGS = Pattern.compile("\\(\\?([ims]+)\\)");
    private static final Pattern LOOKAROUND = Pattern.compile("\\(\\?<?[=!]");
    private static final Pattern GROUP = Pattern.compile("\\((?!\\?)|\\(\\?[:>]");
    private static final Pattern CASE_GROUP = Pattern.compile("\\(\\?(-?)i:");
    private static final Pattern QUANTIFIER =
            Pattern.compile("(?:([*+?])|\\{(\\d{1,6})(?:,(\\d{0,6}))?\\})[?+]?");

    /**
     * How a match of a part of the pattern can begin.
     *
     * @param positions the characters that each position allows.
     * @param isWhole whether the part ends here, so that the next part's characters follow at once.
     */
    private record Prefix(List<BitSet> positions, boolean isWhole) {
        Prefix followedBy(Prefix next) {
            if (!isWhole) {
                return this;
            }
            List<BitSet> joined = new ArrayList<>(positions);
            joined.addAll(next.positions);
            if (joined.size() >= MAX_LENGTH) {
                return new Prefix(joined.subList(0, MAX_LENGTH), false);
            }
            return new Prefix(joined, next.isWhole);
        }
    }

    private static final Set<Prefix> EMPTY_TEXT = Set.of(new Prefix(List.of(), true));
    private static final Set<Prefix> ANY_TEXT = Set.of(new Prefix(List.of(), false));

    private static final class UnknownSyntaxException extends Exception {
        private static final long serialVersionUID = 1;
    }

    private final String pattern;
    private final Map<String, BitSet> charactersByToken = new HashMap<>();
    private int position;

    private RequiredText(String pattern) {
        this.pattern = pattern;
    }

    /** Returns the fragments of a valid pattern. Every text contains an empty fragment. */
    static List<List<BitSet>> findFragments(String pattern) {
        Set<Prefix> prefixes;
        try {
            prefixes = new RequiredText(pattern).readPattern();
        } catch (UnknownSyntaxException unknown) {
            prefixes = ANY_TEXT;
        }
        Set<List<BitSet>> fragments = new LinkedHashSet<>();
        for (Prefix prefix : prefixes) {
            fragments.add(prefix.positions());
        }
        return List.copyOf(fragments);
    }

    private Set<Prefix> readPattern() throws UnknownSyntaxException {
        MatchResult flags = take(LEADING_FLAGS);
        boolean ignoresCase = flags != null && flags.group(1).contains("i");
        Set<Prefix> prefixes = Set.of();
        do {
            prefixes = either(prefixes, findRarestTail(readSequence(ignoresCase)));
        } while (take('|'));
        if (position < pattern.length()) {
            throw new UnknownSyntaxException();
        }
        return prefixes;
    }

    /** Reads the alternatives of a group, and its closing parenthesis. */
    private Set<Prefix> readGroup(boolean ignoresCase) throws UnknownSyntaxException {
        Set<Prefix> prefixes = Set.of();
        do {
            Set<Prefix> alternative = EMPTY_TEXT;
            for (Set<Prefix> part : readSequence(ignoresCase)) {
                alternative = concatenate(alternative, part);
            }
            prefixes = either(prefixes, alternative);
        } while (take('|'));
        if (!take(')')) {
            throw new UnknownSyntaxException();
        }
        return prefixes;
    }

    private List<Set<Prefix>> readSequence(boolean ignoresCase) throws UnknownSyntaxException {
        List<Set<Prefix>> parts = new ArrayList<>();
        while (position < pattern.length() && "|)".indexOf(pattern.charAt(position)) < 0) {
            Set<Prefix> part = readPart(ignoresCase);
            MatchResult quantifier = take(QUANTIFIER);
            parts.add(quantifier == null ? part : repeat(part, quantifier));
        }
        return parts;
    }

    private Set<Prefix> readPart(boolean ignoresCase) throws UnknownSyntaxException {
        MatchResult character = take(CHARACTER);
        if (character != null) {
            String token = (ignoresCase ? "(?si)" : "(?s)") + character.group();
            BitSet allowed = charactersByToken.computeIfAbsent(token, RequiredText::listMatching);
            return Set.of(new Prefix(List.of(allowed), true));
        }
        if (take(ANCHOR) != null) {
            return EMPTY_TEXT;
        }
        if (take(LOOKAROUND) != null) {
            readGroup(ignoresCase);
            return EMPTY_TEXT;
        }
        if (take(GROUP) != null) {
            return readGroup(ignoresCase);
        }
        MatchResult caseGroup = take(CASE_GROUP);
        if (caseGroup != null) {
            return readGroup(caseGroup.group(1).isEmpty());
        }
        throw new UnknownSyntaxException();
    }

    /** Consumes and returns the token if it is next in the pattern; else returns null. */
    private MatchResult take(Pattern token) {
        Matcher matcher = token.matcher(pattern).region(position, pattern.length());
        if (!matcher.lookingAt()) {
            return null;
        }
        position = matcher.end();
        return matcher;
    }

    private boolean take(char token) {
        boolean isNext = position < pattern.length() && pattern.charAt(position) == token;
        if (isNext) {
            position++;
        }
        return isNext;
    }

    /** Returns the ASCII characters that a pattern for one character matches. */
    private static BitSet listMatching(String token) {
        Matcher matcher = Pattern.compile(token).matcher("");
        BitSet characters = new BitSet();
        for (char character = 0; character < ASCII_CHARACTERS; character++) {
            characters.set(character, matcher.reset(String.valueOf(character)).matches());
        }
        return characters;
    }

    private static Set<Prefix> repeat(Set<Prefix> part, MatchResult quantifier) {
        String symbol = quantifier.group(1);
        if (symbol != null) {
            return switch (symbol) {
                case "?" -> either(part, EMPTY_TEXT);
                case "+" -> concatenate(part, ANY_TEXT);
                default -> ANY_TEXT;
            };
        }
        int least = Integer.parseInt(quantifier.group(2));
        Set<Prefix> prefixes = EMPTY_TEXT;
        for (int count = 0; count < Math.min(least, MAX_LENGTH); count++) {
            prefixes = concatenate(prefixes, part);
        }
        boolean isComplete = quantifier.group(3) == null && least <= MAX_LENGTH;
        return isComplete ? prefixes : concatenate(prefixes, ANY_TEXT);
    }

    private static Set<Prefix> either(Set<Prefix> first, Set<Prefix> second) {
        Set<Prefix> union = new LinkedHashSet<>(first);
        union.addAll(second);
        return union.size() > MAX_FRAGMENTS ? ANY_TEXT : union;
    }

    private static Set<Prefix> concatenate(Set<Prefix> first, Set<Prefix> second) {
        Set<Prefix> joined = new LinkedHashSet<>();
        for (Prefix head : first) {
            for (Prefix tail : second) {
                joined.add(head.followedBy(tail));
            }
        }
        return joined.size() > MAX_FRAGMENTS ? concatenate(first, ANY_TEXT) : joined;
    }

    /**
     * A match of a sequence contains a match of each of its tails. Returns the prefixes of the tail
     * that random text is least likely to contain.
     */
    private static Set<Prefix> findRarestTail(List<Set<Prefix>> parts) {
        Set<Prefix> tail = EMPTY_TEXT;
        Set<Prefix> rarest = tail;
        for (int index = parts.size() - 1; index >= 0; index--) {
            tail = concatenate(parts.get(index), tail);
            if (estimateFrequency(tail) <= estimateFrequency(rarest)) {
                rarest = tail;
            }
        }
        return rarest;
    }

    private static double estimateFrequency(Set<Prefix> prefixes) {
        double sum = 0;
        for (Prefix prefix : prefixes) {
            double frequency = 1;
            for (BitSet allowed : prefix.positions()) {
                frequency *= (double) allowed.cardinality() / ASCII_CHARACTERS;
            }
            sum += frequency;
        }
        return sum;
    }
}
