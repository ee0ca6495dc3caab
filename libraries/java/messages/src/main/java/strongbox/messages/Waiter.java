package strongbox.messages;

import java.util.Collections;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.TimeUnit;

/** A client's wait for a key service, which ends early on close, interrupt or JVM shutdown. */
final class Waiter {
    private static final Set<Waiter> ALL = Collections.newSetFromMap(new WeakHashMap<>());
    private static boolean hasShutdownHook;
    private static boolean isShuttingDown;

    private boolean closed;

    synchronized void close() {
        closed = true;
        notifyAll();
    }

    /**
     * Waits for {@code time} nanoseconds.
     *
     * @throws StoppedError when the wait ends early.
     */
    void pause(long time) {
        closeAtShutdown(this);
        long deadline = System.nanoTime() + time;
        synchronized (this) {
            for (long remaining = time;
                    remaining > 0 && !closed;
                    remaining = deadline - System.nanoTime()) {
                try {
                    TimeUnit.NANOSECONDS.timedWait(this, remaining);
                } catch (InterruptedException e) {
                    Thread.currentThread().interrupt();
                    throw new StoppedError(
                            "the thread was interrupted while waiting for the key service");
                }
            }
            if (closed) {
                throw new StoppedError("the client was closed while waiting for the key service");
            }
        }
    }

    /**
     * Registers the waiter to be closed at JVM shutdown. An application that closes its consumer at
     * shutdown would hang without this.
     */
    private static void closeAtShutdown(Waiter waiter) {
        synchronized (ALL) {
            if (!hasShutdownHook) {
                hasShutdownHook = true;
                try {
                    Runtime.getRuntime().addShutdownHook(new Thread(Waiter::closeAll));
                } catch (IllegalStateException e) {
                    isShuttingDown = true;
                }
            }
            ALL.add(waiter);
            if (!isShuttingDown) {
                return;
            }
        }
        waiter.close();
    }

    private static void closeAll() {
        synchronized (ALL) {
            isShuttingDown = true;
            ALL.forEach(Waiter::close);
        }
    }
}
