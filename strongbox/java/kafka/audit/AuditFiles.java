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
 * Writes audit events as lines of OCSF 1.1 JSON, each with the SHA-256 of the previous line, to a series of
 * files. roles/audit/records.py describes the format. Not thread-safe.
 */
final class AuditFiles {
    // Activities of a service.
    static final int START = 3;
    static final int STOP = 4;
    static final int OTHER = 99;

    private static final DateTimeFormatter NAME =
            DateTimeFormatter.ofPattern("'audit-'yyyyMMdd'T'HHmmss'Z.jsonl'").withZone(ZoneOffset.UTC);
    private static final ObjectMapper JSON =
            new ObjectMapper().enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS);
    private static final int LONGEST = 8_000;
    private static final int LARGEST = 100_000_000;
    private static final long LASTS_MS = TimeUnit.HOURS.toMillis(1);
    private static final long LOOKS_MS = TimeUnit.SECONDS.toMillis(10);
    private static final int API = 6003;
    private static final int LOGIN = 3002;
    private static final int SERVICE = 6002;
    // How much of the size limit a record may fill, in percent; the rest is reserved. Pruning starts at 90.
    private static final int FOR_ACCESS = 95;
    private static final int FOR_LOGINS = 98;
    private static final int FOR_CHANGES = 100;
    /** The client IDs of kafka-cli and of a run of strongbox; see roles/common/run_name.py. */
    private static final Pattern OPERATOR =
            Pattern.compile("cli-([\\w.@-]+)|strongbox:([\\w.@-]+):([\\w.@-]+)");
    /** OCSF requires a user and an endpoint to have some identifier. */
    private static final String UNKNOWN = "unknown";

    private final Path folder;
    private final String host;
    private final String service;
    private final long most;
    private final String run = UUID.randomUUID().toString().replace("-", "").substring(0, 16);
    private final AuditLoss loss;
    private Path path;
    private FileChannel file;
    private long began;
    private long looked = passed() - LOOKS_MS;
    private long limit;
    private long used;
    private long sequence = -1;
    private String previous = "";

    AuditFiles(Map<String, ?> configs) {
        folder = Path.of((String) configs.get("strongbox.audit"));
        host = (String) configs.get("strongbox.audit.host");
        service = folder.getParent().getFileName().toString();
        most = Long.parseLong((String) configs.get("strongbox.audit.most"));
        limit = most;
        loss = new AuditLoss(folder.resolve("lost"));
    }

    /** Returns the size limit of the folder in bytes, as last measured. */
    long limit() {
        return limit;
    }

    /** Estimates the size of a record without its resources. */
    static long recordBytes(Use use) {
        return 650 + 2 * AuditText.bytes(use.who()) + AuditText.bytes(use.client());
    }

    /** Estimates the size of a resource, with its share of the extra records that a long list needs. */
    static long resourceBytes(Use use) {
        long bytes = 50 + AuditText.bytes(use.name());
        return bytes + bytes * recordBytes(use) / (LONGEST / 2);
    }

    /** Returns the record of a login or request, or with {@code counted} of several by one client. */
    Map<String, Object> event(long time, List<Use> uses, List<Tally.Counted> counted) {
        Use one = uses.get(0);
        Map<String, Object> made =
                event(time, one.isLogin() ? LOGIN : API, one.isLogin() ? 1 : activity(one), one.allowed());
        counted.stream().reduce(Tally.Counted::and).ifPresent(all -> putCount(made, all));
        made.put("actor", Map.of("user", user(one.who())));
        putSource(made, one);
        made.put("dst_endpoint", Map.of("hostname", host, "svc_name", service, "interface_name", one.listener()));
        if (one.isLogin()) {
            made.put("user", user(one.who()));
            if (!one.name().isEmpty()) {
                made.put("status_detail", AuditText.redacted(one.name()));
            }
            return made;
        }
        made.put("api", Map.of("operation", AuditText.printable(one.request())));
        if (AuditRules.isMarkedAsChange(one)) {
            unmapped(made).put("change", true);
        }
        List<Map<String, Object>> things = new ArrayList<>();
        for (int at = 0; at < uses.size(); at++) {
            Map<String, Object> thing = new HashMap<>();
            thing.put("type", uses.get(at).kind());
            thing.put("name", AuditText.printable(uses.get(at).name()));
            if (!counted.isEmpty()) {
                thing.put("data", Map.of("count", counted.get(at).count()));
            }
            things.add(thing);
        }
        made.put("resources", things);
        return made;
    }

    private static Map<String, Object> user(String principal) {
        return principal.isEmpty()
                ? Map.of("uid", UNKNOWN, "type_id", 0)
                : Map.of("name", AuditText.printable(principal));
    }

    private static void putSource(Map<String, Object> event, Use use) {
        Map<String, Object> source = new HashMap<>();
        if (!use.address().isEmpty()) {
            source.put("ip", use.address().replaceAll("%.*|[\\[\\]]", "")); // without an IPv6 zone
        }
        // Any other principal can choose any client ID.
        Matcher named = OPERATOR.matcher(use.client());
        if (AuditRules.isServer(use) && named.matches()) {
            source.put("name", use.client());
            unmapped(event).put("operator", named.group(named.group(1) == null ? 2 : 1));
            if (named.group(3) != null) {
                unmapped(event).put("deploy", named.group(3));
            }
        } else if (!use.client().isEmpty()) {
            source.put("name", AuditText.redacted(use.client()));
        }
        event.put("src_endpoint", source.isEmpty() ? Map.of("uid", UNKNOWN) : source);
    }

    private static void putCount(Map<String, Object> event, Tally.Counted counted) {
        event.putAll(Map.of("count", counted.count(), "start_time", counted.from(), "end_time", counted.to()));
    }

    /** Returns the attributes of a record for which OCSF has no place, to read or add to. */
    @SuppressWarnings("unchecked")
    static Map<String, Object> unmapped(Map<String, Object> event) {
        return (Map<String, Object>) event.computeIfAbsent("unmapped", any -> new HashMap<>());
    }

    /** Returns a record about the service: {@link #START}, {@link #STOP}, or {@link #OTHER} for a heartbeat. */
    Map<String, Object> lifecycle(int activity, String message) {
        Map<String, Object> made = event(System.currentTimeMillis(), SERVICE, activity, true);
        made.put("app", Map.of("name", service, "vendor_name", "Apache"));
        made.put("device", Map.of("hostname", host, "type_id", 1));
        if (activity == OTHER) {
            made.put("activity_name", "Heartbeat");
        }
        if (!message.isEmpty()) {
            made.put("message", message);
        }
        return made;
    }

    /** Returns the record of events that could not be written. */
    Map<String, Object> missing(long count, String why) {
        Map<String, Object> made = lifecycle(OTHER, count + " events are missing: " + AuditText.redacted(why));
        made.putAll(Map.of("activity_name", "Events Lost", "status_id", 2, "count", count));
        unmapped(made).put("loss", "space");
        return made;
    }

    /** Returns the record of events that were only counted, as their principal had used up a budget. */
    Map<String, Object> overBudget(String principal, String budget, Tally.Counted counted) {
        Map<String, Object> made =
                missing(counted.count(), "the principal exceeded its budget for " + budget + " events");
        putCount(made, counted);
        made.put("actor", Map.of("user", user(principal)));
        unmapped(made).putAll(Map.of("loss", "budget", "budget", budget));
        return made;
    }

    private static Map<String, Object> event(long time, int kind, int activity, boolean allowed) {
        Map<String, Object> made = new HashMap<>();
        made.put("time", time);
        made.put("category_uid", kind / 1000);
        made.put("class_uid", kind);
        made.put("activity_id", activity);
        made.put("type_uid", kind * 100 + activity);
        made.put("severity_id", 1);
        made.put("status_id", allowed ? 1 : 2);
        return made;
    }

    private static int activity(Use use) {
        if (use.request().startsWith("Create")) {
            return 1;
        }
        if (use.request().contains("Delete")) {
            return 4;
        }
        return use.request().endsWith("Fetch") || use.request().startsWith("Describe")
                || use.operation().startsWith("DESCRIBE") ? 2 : 3;
    }

    boolean fits(Map<String, Object> event) {
        return line(event).length <= LONGEST;
    }

    private byte[] line(Map<String, Object> event) {
        Map<String, Object> metadata = new HashMap<>(Map.of(
                "version", "1.1.0",
                "product", Map.of("name", "kafka-strongbox", "vendor_name", "kafka-strongbox"),
                "uid", run + "-" + (sequence + 1),
                "sequence", sequence + 1));
        if (event.containsKey("device")) {
            metadata.put("profiles", List.of("host"));
        }
        event.put("metadata", metadata);
        unmapped(event).put("previous", previous);
        try {
            return (JSON.writeValueAsString(event) + "\n").getBytes(StandardCharsets.UTF_8);
        } catch (JsonProcessingException never) {
            throw new IllegalStateException(never);
        }
    }

    /** Returns the milliseconds of a monotonic clock. */
    static long passed() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
    }

    /**
     * Appends a record, after that of any earlier loss.
     *
     * @throws IOException when there is no room; nothing of it was written, and it is counted as lost.
     */
    void add(Map<String, Object> event) throws IOException {
        reportLoss(false);
        try {
            append(event, share(event));
        } catch (IOException | RuntimeException failed) {
            lose();
            throw failed;
        }
    }

    /** Counts an event as lost. */
    void lose() {
        loss.add();
    }

    /** Appends the record of events lost so far, if there are any and there is room. */
    void reportLoss(boolean mayUseReserve) {
        Tally.Counted lost = loss.pending();
        if (lost.count() == 0) {
            return;
        }
        try {
            Map<String, Object> event = missing(lost.count(), "the audit log was full or could not be written");
            putCount(event, lost);
            append(event, mayUseReserve ? FOR_CHANGES : FOR_ACCESS);
            loss.clear();
        } catch (IOException | RuntimeException full) {
            // It stays pending.
        }
    }

    private static int share(Map<String, Object> event) {
        return switch ((Integer) event.get("class_uid")) {
            case LOGIN -> FOR_LOGINS;
            case SERVICE -> unmapped(event).containsKey("budget") ? FOR_ACCESS : FOR_CHANGES;
            default -> unmapped(event).containsKey("change") && event.get("status_id").equals(1)
                    ? FOR_CHANGES
                    : FOR_ACCESS;
        };
    }

    private void append(Map<String, Object> event, int percent) throws IOException {
        if (sequence < 0) {
            goOn();
        }
        byte[] line = line(event);
        long now = passed();
        if (now - looked >= LOOKS_MS) {
            looked = now;
            limit = Math.min(most, Files.getFileStore(folder).getTotalSpace() / 10);
            used = taken();
            if (file != null && !Files.exists(path)) { // deleted to free space
                close();
            }
        }
        if (used + line.length > limit / 100 * percent) {
            throw new IOException("the audit log has reached its size limit");
        }
        // The newest file is never pruned, so it must stay well below the limit.
        if (file == null || now - began > LASTS_MS || file.position() + line.length > Math.min(LARGEST, limit / 20)) {
            open();
            began = now;
        }
        write(line);
        used += line.length;
        sequence++;
        previous = digest(line, line.length - 1);
    }

    private void write(byte[] line) throws IOException {
        long end = file.position();
        try {
            for (ByteBuffer left = ByteBuffer.wrap(line); left.hasRemaining(); ) {
                file.write(left);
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

    private void open() throws IOException {
        close();
        List<Path> there = files();
        String last = there.isEmpty() ? "" : there.get(there.size() - 1).getFileName().toString();
        // Names have to follow one another whatever somebody does to the clock.
        Instant time = Instant.now();
        if (NAME.format(time).compareTo(last) <= 0) {
            time = Instant.from(NAME.parse(last)).plusSeconds(1);
        }
        path = folder.resolve(NAME.format(time));
        file = FileChannel.open(path, StandardOpenOption.CREATE_NEW, StandardOpenOption.WRITE);
        Files.setPosixFilePermissions(path, PosixFilePermissions.fromString("rw-r-----"));
    }

    /** Continues the chain from the last record of the previous process. */
    private void goOn() throws IOException {
        List<Path> there = files();
        for (int at = there.size() - 1; at >= 0; at--) {
            byte[] last = last(there.get(at));
            if (last.length > 0) {
                previous = digest(last, last.length);
                sequence = sequence(last);
                return;
            }
        }
        sequence = 0;
    }

    private static long sequence(byte[] line) throws IOException {
        try {
            return JSON.readTree(line).path("metadata").path("sequence").asLong();
        } catch (JsonProcessingException changed) {
            return 0; // whoever checks the records finds it
        }
    }

    /** Returns the last whole line of a file, and removes what a crash left after it. */
    private static byte[] last(Path path) throws IOException {
        try (FileChannel file = FileChannel.open(path, StandardOpenOption.READ, StandardOpenOption.WRITE)) {
            long start = Math.max(0, file.size() - 3 * LONGEST);
            ByteBuffer read = ByteBuffer.allocate((int) (file.size() - start));
            while (read.hasRemaining() && file.read(read, start + read.position()) > 0) {
                // on to its end
            }
            String text = new String(read.array(), StandardCharsets.ISO_8859_1);
            int end = text.lastIndexOf('\n');
            file.truncate(start + end + 1);
            return end < 0 ? new byte[0] : Arrays.copyOfRange(read.array(), text.lastIndexOf('\n', end - 1) + 1, end);
        }
    }

    /** Lists the uncompressed files, oldest first. */
    private List<Path> files() throws IOException {
        try (Stream<Path> all = Files.list(folder)) {
            return all.filter(path -> path.getFileName().toString().matches("audit-\\w+\\.jsonl")).sorted().toList();
        }
    }

    private long taken() throws IOException {
        long taken = 0;
        try (Stream<Path> all = Files.list(folder)) {
            for (Path one : all.toList()) {
                taken += one.toFile().length(); // 0 when it was just deleted
            }
        }
        return taken;
    }

    private static String digest(byte[] line, int length) {
        try {
            MessageDigest digest = MessageDigest.getInstance("SHA-256");
            digest.update(line, 0, length);
            return HexFormat.of().formatHex(digest.digest());
        } catch (NoSuchAlgorithmException never) {
            throw new IllegalStateException(never);
        }
    }
}
