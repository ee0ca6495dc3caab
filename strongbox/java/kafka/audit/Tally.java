package strongbox;

/**
 * Counts repetitions of an event between two records; times are in epoch milliseconds. Not
 * thread-safe.
 */
final class Tally {
    private long count;
    private long since;
    private long last;

    Tally(long since) {
        this.since = since;
    }

    void add(long now) {
        count++;
        last = now;
    }

    /** Returns the count so far, and starts again from zero. */
    Counted take(long now) {
        Counted counted = new Counted(count, since, last);
        count = 0;
        since = now;
        return counted;
    }

    /** A count, and the time span that it covers. */
    record Counted(long count, long from, long to) {
        Counted merge(Counted other) {
            return new Counted(
                    count + other.count, Math.min(from, other.from), Math.max(to, other.to));
        }
    }
}
