package strongbox.messages;

import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/**
 * Monotonic time in nanoseconds, waiting and background threads, in a class that tests can replace.
 */
class Clock {
    static final long SECOND = TimeUnit.SECONDS.toNanos(1);
    static final long HOUR = TimeUnit.HOURS.toNanos(1);

    long now() {
        return System.nanoTime();
    }

    /**
     * Waits for {@code time} nanoseconds.
     *
     * @throws StoppedError when the waiter was closed or the thread interrupted.
     */
    void pause(Waiter waiter, long time) {
        waiter.pause(time);
    }

    /** Runs the task in a new daemon thread. */
    void runInBackground(Runnable task) {
        Thread thread = new Thread(task, "strongbox-messages");
        thread.setDaemon(true);
        thread.start();
    }

    /**
     * Returns a random fraction of a duration, so that applications do not all call the key service
     * at once.
     */
    static long jitter(long time, double minFraction, double maxFraction) {
        return (long) (time * ThreadLocalRandom.current().nextDouble(minFraction, maxFraction));
    }
}
