package org.apache.kafka.clients.consumer;

/** Runs code below a class of Kafka's consumer, without a broker. */
public final class InConsumer {
    private InConsumer() {}

    public static void run(Runnable code) {
        code.run();
    }
}
