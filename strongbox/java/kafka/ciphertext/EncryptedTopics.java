package strongbox;

import java.time.LocalDate;
import java.time.ZoneOffset;
import java.time.format.DateTimeParseException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.acl.AccessControlEntryFilter;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePatternFilter;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.Authorizer;

/**
 * The topics that hold only ciphertext, from the rules among Kafka's ACLs. A broker has loaded those
 * before it serves, and gets a rule no later than the ACLs that were created after it.
 *
 * <p>A rule is defined as in roles/access/encryption_rules.py.
 */
final class EncryptedTopics {
    private static final String PREFIX = "strongbox-encrypted:";
    private static final AclBindingFilter CANDIDATES =
            new AclBindingFilter(
                    new ResourcePatternFilter(ResourceType.TRANSACTIONAL_ID, null, PatternType.ANY),
                    AccessControlEntryFilter.ANY);

    /** @param source the topic that this one mirrors, or null */
    private record Rule(String source, LocalDate clearUntil, boolean isPattern) {
        /** While a declaration changes, a topic has two rules. */
        Rule selectStricter(Rule other) {
            return other.clearUntil.isBefore(clearUntil) ? other : this;
        }
    }

    /** @param prefixLengths of the patterns, the longest first */
    private record Rules(Map<String, Rule> byName, int[] prefixLengths) {}

    private final Authorizer authorizer;
    /** Null after a change of the ACLs. */
    private volatile Rules rules;

    EncryptedTopics(Authorizer authorizer) {
        this.authorizer = authorizer;
    }

    static boolean isRule(ResourceType type, String name) {
        return type == ResourceType.TRANSACTIONAL_ID && name.startsWith(PREFIX);
    }

    static boolean isRule(AclBinding acl) {
        return isRule(acl.pattern().resourceType(), acl.pattern().name());
    }

    /** Returns the rules that one of the filters matches. */
    static List<AclBinding> findRules(Authorizer authorizer, List<AclBindingFilter> filters) {
        List<AclBinding> found = new ArrayList<>();
        authorizer.acls(CANDIDATES).forEach(found::add);
        return found.stream()
                .filter(EncryptedTopics::isRule)
                .filter(acl -> filters.stream().anyMatch(filter -> filter.matches(acl)))
                .toList();
    }

    /** Runs what may change the rules, so that no request sees new ACLs with the former rules. */
    synchronized void change(Runnable change) {
        rules = null;
        change.run();
    }

    /** Returns the format that a topic's values must have, or null if it may get plaintext today. */
    ValueFormat findFormat(String topic) {
        Rules current = rules;
        if (current == null) {
            current = load();
        }
        Rule rule = current.byName.get(topic);
        for (int length : current.prefixLengths) {
            if (rule == null && length <= topic.length()) {
                rule = current.byName.get(topic.substring(0, length) + "*");
            }
        }
        if (rule == null || !LocalDate.now(ZoneOffset.UTC).isAfter(rule.clearUntil)) {
            return null;
        }
        return new ValueFormat(topic, rule.source == null ? topic : rule.source, rule.isPattern);
    }

    private synchronized Rules load() {
        if (rules == null) {
            Map<String, Rule> byName = new HashMap<>();
            for (AclBinding acl : findRules(authorizer, List.of(AclBindingFilter.ANY))) {
                String name = acl.pattern().name().substring(PREFIX.length());
                byName.merge(name, parse(name, acl.entry().principal()), Rule::selectStricter);
            }
            int[] lengths =
                    byName.keySet().stream()
                            .filter(name -> name.endsWith("*"))
                            .map(name -> name.length() - 1)
                            .distinct()
                            .sorted((one, other) -> other - one)
                            .mapToInt(Integer::intValue)
                            .toArray();
            rules = new Rules(byName, lengths);
        }
        return rules;
    }

    /** Parses {@code EncryptedTopic:SOURCE[:CLEAR_UNTIL]}. Nothing else allows plaintext. */
    private static Rule parse(String name, String principal) {
        String[] fields = principal.split(":");
        String source = fields.length < 2 || fields[1].equals(name) ? null : fields[1];
        boolean isPattern = name.endsWith("*");
        try {
            LocalDate clearUntil = fields.length == 3 ? LocalDate.parse(fields[2]) : LocalDate.MIN;
            return new Rule(source, clearUntil, isPattern);
        } catch (DateTimeParseException damaged) {
            return new Rule(source, LocalDate.MIN, isPattern);
        }
    }
}
