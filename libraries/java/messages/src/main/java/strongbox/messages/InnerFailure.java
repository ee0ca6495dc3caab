package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.apache.kafka.common.errors.SerializationException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;

/**
 * Reports the failures of an inner serializer, deserializer or converter without the plaintext.
 *
 * <p>Parsers quote their input, and frameworks copy exceptions into logs and into the headers of
 * dead letters, which brokers store.
 */
final class InnerFailure {
    private static final String WITHHELD = "withheld, as it may quote the plaintext";
    private static final Pattern ERROR_HEADER = Pattern.compile("(?i)exception|error|failure");
    private static final int MAX_CAUSES = 10; // a chain can be a cycle

    private InnerFailure() {}

    /** Calls the inner serializer, deserializer or converter. */
    static <T> T guard(String topic, Object inner, Supplier<T> call) {
        return guard(topic, inner, call, failure -> "");
    }

    /**
     * Calls the inner one, and explains a failure that may be a mistake in the setup.
     *
     * @param advice returns text to append to the error, which must not come from the message.
     */
    static <T> T guard(
            String topic, Object inner, Supplier<T> call, Function<Throwable, String> advice) {
        try {
            return call.get();
        } catch (Throwable e) { // Kotlin and Scala throw checked exceptions undeclared
            throw withoutPlaintext(e, topic, inner, advice);
        }
    }

    /**
     * Returns an exception to throw in place of an inner one. It has the classes and stack traces
     * of the original and its causes, by which handlers decide to retry or skip, and nothing else.
     *
     * @throws Error in place of an Error, so that handlers still do not skip the record.
     */
    private static RuntimeException withoutPlaintext(
            Throwable failure, String topic, Object inner, Function<Throwable, String> advice) {
        if (failure instanceof StoppedError
                || failure instanceof VirtualMachineError
                || failure instanceof LinkageError && failure.getCause() == null) {
            throw (Error) failure; // the text comes from this library or the JVM
        }
        String prefix = describe(topic, inner) + " failed with ";
        Throwable copy = copy(failure, prefix, advice.apply(failure), MAX_CAUSES);
        if (copy instanceof Error) {
            throw (Error) copy;
        }
        return copy instanceof RuntimeException
                ? (RuntimeException) copy
                : new SerializationException(copy.getMessage(), copy);
    }

    private static Throwable copy(Throwable original, String prefix, String suffix, int causes) {
        String message =
                prefix + original.getClass().getName() + ": its text is " + WITHHELD + suffix;
        Throwable cause =
                original.getCause() == null || causes == 0
                        ? null
                        : copy(original.getCause(), "", "", causes - 1);
        Throwable copy = null;
        for (Class<?> type = original.getClass(); copy == null; type = type.getSuperclass()) {
            copy = instantiate(type, message, cause); // Throwable itself always succeeds
        }
        copy.setStackTrace(original.getStackTrace());
        return copy;
    }

    /** Returns null if the class cannot be built from a message and a cause alone. */
    private static Throwable instantiate(Class<?> type, String message, Throwable cause) {
        try {
            Throwable copy = (Throwable) type.getConstructor(String.class).newInstance(message);
            if (cause != null) {
                copy.initCause(cause);
            }
            return message.equals(copy.getMessage()) ? copy : null;
        } catch (ReflectiveOperationException | RuntimeException | LinkageError e) {
            return null;
        }
    }

    /** Throws if an inner serializer has turned a message into a tombstone. */
    static void requireBytes(byte[] message, String topic, Object inner) {
        if (message == null) {
            throw new SerializationException(
                    describe(topic, inner)
                            + " returned null for a message, which would be sent as a tombstone: "
                            + "let it throw on failure, and send null to delete");
        }
    }

    /**
     * Throws if an inner deserializer caught its own failure. The application never sees the
     * headers that it adds, and Spring's holds the whole plaintext.
     *
     * @param before the headers that it was given.
     * @param after the same, when it had returned.
     */
    static void requireNoErrorHeader(Header[] before, Headers after, String topic, Object inner) {
        for (Header header : after.toArray()) {
            if (!Arrays.asList(before).contains(header)
                    && ERROR_HEADER.matcher(header.key()).find()) {
                throw caught(topic, inner, "reported a failure in a header", "");
            }
        }
    }

    /** Returns an inner deserializer's result, unless it is a null that the message is not. */
    static <T> T requireValue(
            T value, byte[] message, String topic, Object inner, Supplier<String> advice) {
        if (value == null && !new String(message, UTF_8).strip().matches("(null)?")) {
            String symptom = "returned null for a record that is not a tombstone";
            throw caught(topic, inner, symptom, advice.get());
        }
        return value;
    }

    private static SerializationException caught(
            String topic, Object inner, String symptom, String advice) {
        return new SerializationException(
                String.format(
                        "%s %s: let it throw on failure, and put an error handler such as Spring's "
                                + "ErrorHandlingDeserializer around DecryptingDeserializer, not "
                                + "inside it%s",
                        describe(topic, inner), symptom, advice));
    }

    /**
     * Replaces the exception texts in the headers of a dead letter or a retry. They come from the
     * application's listener or validator, which has seen the plaintext.
     */
    static void withholdExceptionHeaders(Headers headers) {
        if (headers == null) {
            return;
        }
        for (Header header : headers.toArray()) {
            String name = header.key();
            if (name.endsWith("exception-message")
                    || name.endsWith("exception-stacktrace")
                    || name.equals("dead-letter-reason")
                    || name.equals("dead-letter-cause")
                    || name.equals("springDeserializerExceptionValue")) {
                byte[] withheld = WITHHELD.getBytes(UTF_8);
                // A record that is sent again has read-only headers.
                if (!Arrays.equals(header.value(), withheld)) {
                    headers.remove(name).add(name, withheld);
                }
            }
        }
    }

    private static String describe(String topic, Object inner) {
        return "topic " + TopicNames.quotable(topic) + ": " + inner.getClass().getName();
    }
}
