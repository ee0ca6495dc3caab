package strongbox;

import java.util.ArrayList;
import java.util.BitSet;
import java.util.List;

/**
 * Decides cheaply that a pattern cannot match a text, because the text has none of the pattern's
 * {@link RequiredText}. A text with any character outside ASCII is never ruled out.
 */
final class Prefilter {
    private final List<Search> searches = new ArrayList<>();
    private final boolean requiresNothing;

    Prefilter(String pattern) {
        List<List<BitSet>> fragments = RequiredText.findFragments(pattern);
        requiresNothing = fragments.contains(List.of());
        if (requiresNothing) {
            return;
        }
        Search search = null;
        for (List<BitSet> fragment : fragments) {
            if (search == null || !search.hasRoomFor(fragment)) {
                search = new Search();
                searches.add(search);
            }
            search.add(fragment);
        }
    }

    /** Returns false only if the pattern has no match in the text. */
    boolean mayMatch(String text) {
        for (Search search : searches) {
            if (search.mayOccurIn(text)) {
                return true;
            }
        }
        return requiresNothing;
    }

    /**
     * Looks for several fragments in one pass, with the Shift-And algorithm. Each position of each
     * fragment has one bit, which is set while the text read so far ends with the fragment's
     * characters up to that position.
     */
    private static final class Search {
        private final long[] positionsByCharacter = new long[RequiredText.ASCII_CHARACTERS];
        private long firstPositions;
        private long lastPositions;
        private int usedBits;

        boolean hasRoomFor(List<BitSet> fragment) {
            return usedBits + fragment.size() <= Long.SIZE;
        }

        void add(List<BitSet> fragment) {
            firstPositions |= 1L << usedBits;
            for (BitSet allowed : fragment) {
                for (int character = 0; character < positionsByCharacter.length; character++) {
                    if (allowed.get(character)) {
                        positionsByCharacter[character] |= 1L << usedBits;
                    }
                }
                usedBits++;
            }
            lastPositions |= 1L << (usedBits - 1);
        }

        boolean mayOccurIn(String text) {
            long current = 0;
            long reached = 0;
            for (int index = 0; index < text.length(); index++) {
                char character = text.charAt(index);
                if (character >= positionsByCharacter.length) {
                    return true;
                }
                current = (current << 1 | firstPositions) & positionsByCharacter[character];
                reached |= current;
            }
            return (reached & lastPositions) != 0;
        }
    }
}
