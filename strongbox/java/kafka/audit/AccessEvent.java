package strongbox;

/**
 * One authorization decision or login: which client asked for which operation on which resource.
 *
 * @param library the name and version of the client's Kafka library, if known.
 * @param operation the ACL operation that the request needs.
 * @param resourceType empty for a login.
 * @param resourceName for a login, the reason why it failed.
 */
record AccessEvent(
        String principal,
        String listener,
        String address,
        String clientId,
        String library,
        String request,
        String operation,
        String resourceType,
        String resourceName,
        boolean allowed) {
    static final String LOGIN = "login";

    boolean isLogin() {
        return request.equals(LOGIN);
    }

    /** Returns an event of the same request, for a detail of what it changes. */
    AccessEvent withResource(String type, String name) {
        return new AccessEvent(
                principal, listener, address, clientId, "", request, operation, type, name,
                allowed);
    }

    /**
     * Returns the event without its resource and library, as a key that groups a client's events of
     * one request type.
     */
    AccessEvent withoutResource() {
        return new AccessEvent(
                principal,
                listener,
                address,
                clientId,
                "",
                request,
                operation,
                "",
                isLogin() ? resourceName : "",
                allowed);
    }
}
