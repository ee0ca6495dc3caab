package strongbox.messages;

/** Keeps invalid topic names out of errors: swapped arguments put a message in their place. */
final class TopicNames {
    static final String INVALID =
            "the topic is not a valid topic name, and is withheld, as it may be a message (check "
                    + "the order of the arguments)";

    private TopicNames() {}

    static boolean isValid(String topic) {
        return topic != null && SessionHeader.TOPIC.matcher(topic).matches();
    }

    /** Returns the topic, or a placeholder if it is invalid. */
    static String quotable(String topic) {
        return isValid(topic) ? topic : "(invalid name)";
    }
}
