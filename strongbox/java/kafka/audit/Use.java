package strongbox;

/**
 * Who asked for what, in Kafka's words; {@code operation} is the right that it takes.
 *
 * @param library the client's, where it is known.
 * @param kind of the thing that {@code name} names; a login has none, but the reason why it failed.
 */
record Use(
        String who, String listener, String address, String client, String library,
        String request, String operation, String kind, String name, boolean allowed) {
    static final String LOGIN = "login";

    boolean isLogin() {
        return request.equals(LOGIN);
    }

    /** The same by the same client, of whatever thing. */
    Use ofAll() {
        return new Use(who, listener, address, client, "", request, operation, "", isLogin() ? name : "", allowed);
    }
}
