package strongbox.messages;

/** A fake clock that advances only when a test moves it or code waits. */
final class TestClock extends Clock {
    private long now = -5 * SECOND; // System.nanoTime() may be negative too
    int pauses;

    @Override
    synchronized long now() {
        return now;
    }

    synchronized void turn(long time) {
        now += time;
    }

    @Override
    void pause(Waiter waiter, long time) {
        pauses++;
        turn(time);
    }

    /** Runs the task synchronously, so that tests see its result. */
    @Override
    void runInBackground(Runnable task) {
        task.run();
    }
}
