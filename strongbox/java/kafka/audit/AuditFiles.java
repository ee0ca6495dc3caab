package strongbox;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Writes audit events as lines of OCSF 1.1 JSON, each with the SHA-256 of the previous line, to a
 * series of files. event_format.py describes the format. Not thread-safe.
 */
final class AuditFiles {
    // OCSF activity IDs of a service's lifecycle events.
    static final int START = 3;
    static final int STOP = 4;
    static final int OTHER = 99;

    private static final DateTimeFormatter FILE_NAME =
            DateTimeFormatter.ofPattern("'audit-'yyyyMMdd'T'HHmmss'Z.jsonl'")
                    .withZone(ZoneOffset.UTC);
    private static final ObjectMapper JSON =
            new ObjectMapper().enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS);
    private static final int MAX_LINE_BYTES = 8_000;
    private static final int MAX_FILE_BYTES = 100_000_000;
    private static final long MAX_FILE_AGE_MS = TimeUnit.HOURS.toMillis(1);
    private static final long MEASURE_INTERVAL_MS = TimeUnit.SECONDS.toMillis(10);
    private static final int API_CLASS = 6003;
    private static final int LOGIN_CLASS = 3002;
    private static final int SERVICE_CLASS = 6002;
    // How much of the size limit a record may fill, in percent; the rest is reserved. Pruning
    // starts at 90.
    private static final int ACCESS_PERCENT = 95;
    private static final int LOGINS_PERCENT = 98;
    private static final int CHANGES_PERCENT = 100;
    /** Matches the client IDs of kafka-cli and of a strongbox run; see operator_attribution.py. */
    private static final Pattern OPERATOR_CLIENT_ID =
            Pattern.compile("cli-([\\w.@-]+)|strongbox:([\\w.@-]+):([\\w.@-]+)");
    /** OCSF requires a user and an endpoint to have some identifier. */
    private static final String UNKNOWN = "unknown";

    private final Path folder;
    private final String host;
    private final String service;
    private final long configuredLimit;
    private final String processId = UUID.randomUUID().toString().replace("-", "").substring(0, 16);
    private final AuditLoss loss;
    private Path path;
    private FileChannel file;
    private long openedAt;
    private long measuredAt = monotonicMs() - MEASURE_INTERVAL_MS;
    private long limit;
    private long usedBytes;
    private long sequence = -1;
    private String previousDigest = "";

    AuditFiles(Map<String, ?> configs) {
        folder = Path.of((String) configs.get("strongbox.audit"));
        host = (String) configs.get("strongbox.audit.host");
        service = folder.getParent().getFileName().toString();
        configuredLimit = Long.parseLong((String) configs.get("strongbox.audit.most"));
        limit = configuredLimit;
        loss = new AuditLoss(folder.resolve("lost"));
    }

    /** Returns the size limit of the folder in bytes, as last measured. */
    long limit() {
        return limit;
    }

    /** Estimates the size of a record without its resources. */
    static long recordBytes(AccessEvent event) {
        return 650 + 2 * AuditText.bytes(event.principal()) + AuditText.bytes(event.clientId());
    }

    /**
     * Estimates the size of a resource, with its share of the extra records that a long list needs.
     */
    static long resourceBytes(AccessEvent event) {
        long bytes = 50 + AuditText.bytes(event.resourceName());
        return bytes + bytes * recordBytes(event) / (MAX_LINE_BYTES / 2);
    }

    /**
     * Returns the record of a login or request or, with {@code counted}, of its repetitions by one
     * client.
     */
    Map<String, Object> eventRecord(
            long time, List<AccessEvent> events, List<Tally.Counted> counted) {
        AccessEvent first = events.get(0);
        Map<String, Object> record =
                newRecord(
                        time,
                        first.isLogin() ? LOGIN_CLASS : API_CLASS,
                        first.isLogin() ? 1 : activity(first),
                        first.allowed());
        counted.stream().reduce(Tally.Counted::merge).ifPresent(all -> putCount(record, all));
        record.put("actor", Map.of("user", user(first.principal())));
        putSource(record, first);
        record.put(
                "dst_endpoint",
                Map.of("hostname", host, "svc_name", service, "interface_name", first.listener()));
        if (first.isLogin()) {
            record.put("user", user(first.principal()));
            if (!first.resourceName().isEmpty()) {
                record.put("status_detail", AuditText.redacted(first.resourceName()));
            }
            return record;
        }
        record.put("api", Map.of("operation", AuditText.printable(first.request())));
        if (AuditRules.isMarkedAsChange(first)) {
            unmapped(record).put("change", true);
        }
        List<Map<String, Object>> resources = new ArrayList<>();
        for (int index = 0; index < events.size(); index++) {
            Map<String, Object> resource = new HashMap<>();
            resource.put("type", events.get(index).resourceType());
            resource.put("name", AuditText.printable(events.get(index).resourceName()));
            if (!counted.isEmpty()) {
                resource.put("data", Map.of("count", counted.get(index).count()));
            }
            resources.add(resource);
        }
        record.put("resources", resources);
        return record;
    }

    private static Map<String, Object> user(String principal) {
        return principal.isEmpty()
                ? Map.of("uid", UNKNOWN, "type_id", 0)
                : Map.of("name", AuditText.printable(principal));
    }

    private static void putSource(Map<String, Object> record, AccessEvent event) {
        Map<String, Object> source = new HashMap<>();
        if (!event.address().isEmpty()) {
            source.put(
                    "ip", event.address().replaceAll("%.*|[\\[\\]]", "")); // without an IPv6 zone
        }
        // Only a server's client ID is trusted to name an operator: any other principal can choose
        // any.
        Matcher match = OPERATOR_CLIENT_ID.matcher(event.clientId());
        if (AuditRules.isServer(event) && match.matches()) {
            source.put("name", event.clientId());
            unmapped(record).put("operator", match.group(match.group(1) == null ? 2 : 1));
            if (match.group(3) != null) {
                unmapped(record).put("deploy", match.group(3));
            }
        } else if (!event.clientId().isEmpty()) {
            source.put("name", AuditText.redacted(event.clientId()));
        }
        record.put("src_endpoint", source.isEmpty() ? Map.of("uid", UNKNOWN) : source);
    }

    private static void putCount(Map<String, Object> record, Tally.Counted counted) {
        record.putAll(
                Map.of(
                        "count",
                        counted.count(),
                        "start_time",
                        counted.from(),
                        "end_time",
                        counted.to()));
    }

    /** Returns the record's mutable map of attributes for which OCSF has no field. */
    @SuppressWarnings("unchecked")
    static Map<String, Object> unmapped(Map<String, Object> record) {
        return (Map<String, Object>) record.computeIfAbsent("unmapped", any -> new HashMap<>());
    }

    /**
     * Returns a record about the service: {@link #START}, {@link #STOP}, or {@link #OTHER} for a
     * heartbeat.
     */
    Map<String, Object> lifecycleRecord(int activity, String message) {
        Map<String, Object> record =
                newRecord(System.currentTimeMillis(), SERVICE_CLASS, activity, true);
        record.put("app", Map.of("name", service, "vendor_name", "Apache"));
        record.put("device", Map.of("hostname", host, "type_id", 1));
        if (activity == OTHER) {
            record.put("activity_name", "Heartbeat");
        }
        if (!message.isEmpty()) {
            record.put("message", message);
        }
        return record;
    }

    /** Returns the record of events that could not be written. */
    Map<String, Object> lossRecord(long count, String reason) {
        Map<String, Object> record =
                lifecycleRecord(
                        OTHER, count + " events are missing: " + AuditText.redacted(reason));
        record.putAll(Map.of("activity_name", "Events Lost", "status_id", 2, "count", count));
        unmapped(record).put("loss", "space");
        return record;
    }

    /**
     * Returns the record of events that were only counted, as their principal had used up a budget.
     */
    Map<String, Object> overBudgetRecord(String principal, String budget, Tally.Counted counted) {
        Map<String, Object> record =
                lossRecord(
                        counted.count(),
                        "the principal exceeded its budget for " + budget + " events");
        putCount(record, counted);
        record.put("actor", Map.of("user", user(principal)));
        unmapped(record).putAll(Map.of("loss", "budget", "budget", budget));
        return record;
    }

    private static Map<String, Object> newRecord(
            long time, int classUid, int activity, boolean allowed) {
        Map<String, Object> record = new HashMap<>();
        record.put("time", time);
        record.put("category_uid", classUid / 1000);
        record.put("class_uid", classUid);
        record.put("activity_id", activity);
        record.put("type_uid", classUid * 100 + activity);
        record.put("severity_id", 1);
        record.put("status_id", allowed ? 1 : 2);
        return record;
    }

    private static int activity(AccessEvent event) {
        if (event.request().startsWith("Create")) {
            return 1;
        }
        if (event.request().contains("Delete")) {
            return 4;
        }
        return event.request().endsWith("Fetch") || event.request().startsWith("Describe")
                || event.operation().startsWith("DESCRIBE") ? 2 : 3;
    }

    boolean fits(Map<String, Object> record) {
        return serialize(record).length <= MAX_LINE_BYTES;
    }

    private byte[] serialize(Map<String, Object> record) {
        Map<String, Object> metadata = new HashMap<>(Map.of(
                "version", "1.1.0",
                "product", Map.of("name", "kafka-strongbox", "vendor_name", "kafka-strongbox"),
                "uid", processId + "-" + (sequence + 1),
                "sequence", sequence + 1));
        if (record.containsKey("device")) {
            metadata.put("profiles", List.of("host"));
        }
        record.put("metadata", metadata);
        unmapped(record).put("previous", previousDigest);
        try {
            return (JSON.writeValueAsString(record) + "\n").getBytes(StandardCharsets.UTF_8);
        } catch (JsonProcessingException impossible) {
            throw new IllegalStateException(impossible);
        }
    }

    /** Returns the milliseconds of a monotonic clock. */
    static long monotonicMs() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
    }

    /**
     * Appends a record, preceded by the report of any earlier loss.
     *
     * @throws IOException when there is no room; nothing of the record was written, and it is
     *     counted as lost.
     */
    void add(Map<String, Object> record) throws IOException {
        reportLoss(false);
        try {
            append(record, allowedPercent(record));
        } catch (IOException | RuntimeException failed) {
            countLoss();
            throw failed;
        }
    }

    /** Counts an event as lost. */
    void countLoss() {
        loss.add();
    }

    /** Appends the record of events lost so far, if there are any and there is room. */
    void reportLoss(boolean mayUseReserve) {
        Tally.Counted lost = loss.pending();
        if (lost.count() == 0) {
            return;
        }
        try {
            Map<String, Object> record =
                    lossRecord(lost.count(), "the audit log was full or could not be written");
            putCount(record, lost);
            append(record, mayUseReserve ? CHANGES_PERCENT : ACCESS_PERCENT);
            loss.clear();
        } catch (IOException | RuntimeException full) {
            // The loss stays pending until there is room.
        }
    }

    /** Returns the percentage of the size limit up to which this record may still be written. */
    private static int allowedPercent(Map<String, Object> record) {
        return switch ((Integer) record.get("class_uid")) {
            case LOGIN_CLASS -> LOGINS_PERCENT;
            case SERVICE_CLASS ->
                    unmapped(record).containsKey("budget") ? ACCESS_PERCENT : CHANGES_PERCENT;
            default ->
                    unmapped(record).containsKey("change") && record.get("status_id").equals(1)
                            ? CHANGES_PERCENT
                            : ACCESS_PERCENT;
        };
    }

    private void append(Map<String, Object> record, int percent) throws IOException {
        if (sequence < 0) {
            resumeChain();
        }
        byte[] line = serialize(record);
        long now = monotonicMs();
        if (now - measuredAt >= MEASURE_INTERVAL_MS) {
            measuredAt = now;
            limit = Math.min(configuredLimit, Files.getFileStore(folder).getTotalSpace() / 10);
            usedBytes = measureFolder();
            if (file != null && !Files.exists(path)) { // deleted to free space
                close();
            }
        }
        if (usedBytes + line.length > limit / 100 * percent) {
            throw new IOException("the audit log has reached its size limit");
        }
        // The newest file is never pruned, so it must stay well below the limit.
        if (file == null
                || now - openedAt > MAX_FILE_AGE_MS
                || file.position() + line.length > Math.min(MAX_FILE_BYTES, limit / 20)) {
            openNextFile();
            openedAt = now;
        }
        write(line);
        usedBytes += line.length;
        sequence++;
        previousDigest = digest(line, line.length - 1);
    }

    private void write(byte[] line) throws IOException {
        long end = file.position();
        try {
            for (ByteBuffer buffer = ByteBuffer.wrap(line); buffer.hasRemaining(); ) {
                file.write(buffer);
            }
        } catch (IOException full) {
            file.truncate(end);
            if (end == 0) { // an empty newest file would let the end of the chain be pruned
                close();
                Files.delete(path);
            }
            throw full;
        }
    }

    private void close() throws IOException {
        FileChannel open = file;
        file = null;
        if (open != null) {
            open.close();
        }
    }

    private void openNextFile() throws IOException {
        close();
        List<Path> existing = listFiles();
        String newestName =
                existing.isEmpty()
                        ? ""
                        : existing.get(existing.size() - 1).getFileName().toString();
        if (!existing.isEmpty()) {
            // A power cut must not keep the next file and lose the end of this one.
            try (FileChannel newest = FileChannel.open(folder.resolve(newestName))) {
                newest.force(true);
            }
        }
        // File names must sort in the order of creation, even if the clock is set back.
        Instant time = Instant.now();
        if (FILE_NAME.format(time).compareTo(newestName) <= 0) {
            time = Instant.from(FILE_NAME.parse(newestName)).plusSeconds(1);
        }
        path = folder.resolve(FILE_NAME.format(time));
        file = FileChannel.open(path, StandardOpenOption.CREATE_NEW, StandardOpenOption.WRITE);
        Files.setPosixFilePermissions(path, PosixFilePermissions.fromString("rw-r-----"));
    }

    /** Continues the hash chain from the last record of the previous process. */
    private void resumeChain() throws IOException {
        List<Path> existing = listFiles();
        for (int index = existing.size() - 1; index >= 0; index--) {
            byte[] last = recoverLastLine(existing.get(index));
            if (last.length > 0) {
                previousDigest = digest(last, last.length);
                sequence = parseSequence(last);
                return;
            }
        }
        sequence = 0;
    }

    private static long parseSequence(byte[] line) throws IOException {
        try {
            return JSON.readTree(line).path("metadata").path("sequence").asLong();
        } catch (JsonProcessingException altered) {
            return 0; // verification of the log reports the altered line
        }
    }

    /** Returns the last whole line of a file, and removes what a crash left after it. */
    private static byte[] recoverLastLine(Path path) throws IOException {
        try (FileChannel file =
                FileChannel.open(path, StandardOpenOption.READ, StandardOpenOption.WRITE)) {
            // A power cut can leave any number of zeros.
            while (file.size() > 0) {
                long start = Math.max(0, file.size() - 3 * MAX_LINE_BYTES);
                ByteBuffer tail = ByteBuffer.allocate((int) (file.size() - start));
                while (tail.hasRemaining() && file.read(tail, start + tail.position()) > 0) {
                    // Read to the end of the file.
                }
                String text = new String(tail.array(), StandardCharsets.ISO_8859_1);
                int end = text.lastIndexOf('\n');
                if (end == text.length() - 1) {
                    int begin = text.lastIndexOf('\n', end - 1) + 1;
                    return Arrays.copyOfRange(tail.array(), begin, end);
                }
                file.truncate(start + end + 1);
            }
            return new byte[0];
        }
    }

    /** Lists the uncompressed files, oldest first. */
    private List<Path> listFiles() throws IOException {
        try (Stream<Path> entries = Files.list(folder)) {
            return entries.filter(
                            path -> path.getFileName().toString().matches("audit-\\w+\\.jsonl"))
                    .sorted()
                    .toList();
        }
    }

    private long measureFolder() throws IOException {
        long total = 0;
        try (Stream<Path> entries = Files.list(folder)) {
            for (Path entry : entries.toList()) {
                total += entry.toFile().length(); // 0 when it was just deleted
            }
        }
        return total;
    }

    private static String digest(byte[] line, int length) {
        try {
            MessageDigest digest = MessageDigest.getInstance("SHA-256");
            digest.update(line, 0, length);
            return HexFormat.of().formatHex(digest.digest());
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException(impossible);
        }
    }
}
