package strongbox.messages;

import java.util.regex.Pattern;

/**
 * Finds out from the stack which of Kafka's clients is calling. Their properties do not show it: a
 * share consumer's look like those of any other consumer.
 *
 * <p>A call takes microseconds, so none is made for each record.
 */
final class Callers {
    private static final StackWalker STACK = StackWalker.getInstance();
    private static final String CONSUMER_PACKAGE = "org.apache.kafka.clients.consumer.";
    private static final Pattern SHARE_CONSUMER =
            Pattern.compile(".*kafka\\..*\\.(Kafka|Console)ShareConsumer");
    private static final Pattern CONSOLE_CONSUMER =
            Pattern.compile(".*kafka\\.tools\\..*Console(Share)?Consumer");
    private static final Pattern PRODUCER = Pattern.compile(".*kafka\\..*\\.KafkaProducer");

    private Callers() {}

    /**
     * Whether a consumer itself is calling, perhaps through other deserializers. Only the nearest
     * of Kafka's classes counts, as Streams also works in its consumer's callbacks.
     */
    static boolean isConsumer() {
        return STACK.walk(
                frames ->
                        frames.map(StackWalker.StackFrame::getClassName)
                                .filter(name -> name.startsWith("org.apache.kafka."))
                                .filter(name -> !name.startsWith("org.apache.kafka.common."))
                                .limit(1)
                                .anyMatch(name -> name.startsWith(CONSUMER_PACKAGE)));
    }

    /** Whether a consumer calls this class itself, so that nothing between them catches. */
    static boolean isConsumerDirectlyAbove(Class<?> callee) {
        return STACK.walk(
                frames ->
                        frames.map(StackWalker.StackFrame::getClassName)
                                .dropWhile(name -> !name.equals(callee.getName()))
                                .dropWhile(name -> name.equals(callee.getName()))
                                .limit(1)
                                .anyMatch(name -> name.startsWith(CONSUMER_PACKAGE)));
    }

    static boolean isShareConsumer() {
        return includes(SHARE_CONSUMER);
    }

    static boolean isConsoleConsumer() {
        return includes(CONSOLE_CONSUMER);
    }

    static boolean isProducer() {
        return includes(PRODUCER);
    }

    private static boolean includes(Pattern className) {
        return STACK.walk(
                frames -> frames.anyMatch(it -> className.matcher(it.getClassName()).matches()));
    }
}
