package strongbox;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import java.lang.management.MemoryType;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;

/**
 * The heap, garbage collection pauses and file descriptors of this process.
 *
 * <p>The names have a prefix, as node_exporter reports its own {@code process_open_fds}.
 */
final class JvmMetrics {
    private JvmMetrics() {}

    static void addMemory(Metrics.Found samples) {
        var heap = ManagementFactory.getMemoryMXBean().getHeapMemoryUsage();
        samples.add("strongbox_jvm_heap_used_bytes", Map.of(), heap.getUsed());
        samples.add("strongbox_jvm_heap_max_bytes", Map.of(), heap.getMax());
        for (var pool : ManagementFactory.getMemoryPoolMXBeans()) {
            // Eden and survivor spaces, which fill up routinely, support no threshold.
            if (pool.getType() == MemoryType.HEAP && pool.isUsageThresholdSupported()) {
                var now = pool.getUsage();
                // The current use includes garbage, and the last collection may be long ago.
                double live = Math.min(now.getUsed(), pool.getCollectionUsage().getUsed());
                samples.add("strongbox_jvm_old_gen_live_ratio", Map.of(), live / now.getMax());
            }
        }
    }

    static void addPauses(Metrics.Found samples) {
        for (var collector : ManagementFactory.getGarbageCollectorMXBeans()) {
            // The cycles of ZGC and Shenandoah are concurrent. Their pauses have another bean.
            if (!collector.getName().endsWith("Cycles")) {
                var labels = Map.of("gc", collector.getName());
                double seconds = collector.getCollectionTime() / 1000.0;
                long count = collector.getCollectionCount();
                samples.add("strongbox_jvm_gc_pause_seconds_total", labels, seconds);
                samples.add("strongbox_jvm_gc_pauses_total", labels, count);
            }
        }
    }

    /** Reads /proc, as Java's bean for this needs the optional module jdk.management. */
    static void addDescriptors(Metrics.Found samples) {
        try (var open = Files.list(Path.of("/proc/self/fd"))) {
            samples.add("strongbox_jvm_open_fds", Map.of(), open.count());
            for (String line : Files.readAllLines(Path.of("/proc/self/limits"))) {
                if (line.startsWith("Max open files")) {
                    long softLimit = Long.parseLong(line.split(" +")[3]);
                    samples.add("strongbox_jvm_max_fds", Map.of(), softLimit);
                }
            }
        } catch (IOException failed) {
            throw new UncheckedIOException(failed);
        }
    }
}
