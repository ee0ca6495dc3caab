package strongbox.messages;

/**
 * Counts the clients that use one serializer, deserializer or converter.
 *
 * <p>Spring gives the same object to each client that a factory creates. It calls {@code configure}
 * for each, unless told not to, and each client calls {@code close}. So a close is not final, and
 * does not affect the clients that are still open.
 */
final class Lifecycle {
    private int clients;
    private volatile Waiter waiter = new Waiter();

    /** Counts a successful call of {@code configure}. */
    synchronized void open() {
        clients++;
    }

    synchronized boolean isOpen() {
        return clients > 0;
    }

    /**
     * Counts a call of {@code close}, and returns whether no client is left. In that case it ends
     * the waits that are in progress.
     */
    synchronized boolean close() {
        clients = Math.max(0, clients - 1);
        if (clients > 0) {
            return false;
        }
        waiter.close();
        waiter = new Waiter();
        return true;
    }

    /** Returns the waiter for a call that begins now. */
    Waiter waiter() {
        return waiter;
    }
}
