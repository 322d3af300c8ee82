import java.util.*;
import java.io.FileReader;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;

/** Creates or prints a cluster's metadata with the admin client of the old release: `create|print client.properties`. */
public class ClusterState {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(arguments[1]));
        try (Admin admin = Admin.create(settings)) {
            if (arguments[0].equals("create")) create(admin);
            else state(admin).forEach(System.out::println);
        }
    }

    static void create(Admin admin) throws Exception {
        admin.createTopics(List.of(
            new NewTopic("orders", 3, (short) 3).configs(Map.of("min.insync.replicas", "2", "message.timestamp.difference.max.ms", "86400000")),
            new NewTopic("prices", 1, (short) 3).configs(Map.of("cleanup.policy", "compact", "segment.ms", "100", "min.cleanable.dirty.ratio", "0.01")),
            new NewTopic("payments", 2, (short) 3),
            new NewTopic("secret.plans", 3, (short) 1))).all().get();
        admin.alterUserScramCredentials(List.of(
            new UserScramCredentialUpsertion("alice", new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), "alice-secret"),
            new UserScramCredentialUpsertion("bob+1@example.com", new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8192), "bob-secret"))).all().get();
        admin.createAcls(List.of(
            acl(ResourceType.TOPIC, "*", PatternType.LITERAL, "User:alice", "*", AclOperation.ALL, AclPermissionType.ALLOW),
            acl(ResourceType.TOPIC, "secret.", PatternType.PREFIXED, "User:alice", "*", AclOperation.WRITE, AclPermissionType.DENY),
            acl(ResourceType.TOPIC, "orders", PatternType.LITERAL, "User:bob+1@example.com", "127.0.0.1", AclOperation.DESCRIBE_CONFIGS, AclPermissionType.ALLOW),
            acl(ResourceType.GROUP, "billing", PatternType.PREFIXED, "User:alice", "*", AclOperation.READ, AclPermissionType.ALLOW),
            acl(ResourceType.TRANSACTIONAL_ID, "pay", PatternType.PREFIXED, "User:alice", "*", AclOperation.WRITE, AclPermissionType.ALLOW),
            acl(ResourceType.CLUSTER, "kafka-cluster", PatternType.LITERAL, "User:alice", "*", AclOperation.IDEMPOTENT_WRITE, AclPermissionType.ALLOW))).all().get();
        admin.alterClientQuotas(List.of(
            quota("producer_byte_rate", 50000000, "user", "alice"),
            quota("consumer_byte_rate", 60000000, "user", null),
            quota("request_percentage", 250.5, "user", "bob+1@example.com", "client-id", "night job"),
            quota("producer_byte_rate", 70000000, "client-id", null),
            quota("consumer_byte_rate", 80000000, "user", "CN=app/1, O=Example", "client-id", null),
            quota("consumer_byte_rate", 90000000, "user", null, "client-id", "50% *"),
            quota("connection_creation_rate", 2000, "ip", null),
            quota("connection_creation_rate", 1000, "ip", "127.0.0.9"))).all().get();
        set(admin, "", "log.retention.ms", "1209600000");
        set(admin, "2", "log.cleaner.threads", "2");
        set(admin, "1", "listener.name.inside.ssl.key.password", "dynamic-p\u00e4ssword");
        admin.createDelegationToken(new CreateDelegationTokenOptions().renewers(List.of(new KafkaPrincipal("User", "alice")))).delegationToken().get();
    }

    static AclBinding acl(ResourceType type, String name, PatternType pattern, String principal, String host, AclOperation operation, AclPermissionType permission) {
        return new AclBinding(new ResourcePattern(type, name, pattern), new AccessControlEntry(principal, host, operation, permission));
    }

    static ClientQuotaAlteration quota(String key, double value, String... entity) {
        Map<String, String> names = new HashMap<>();
        for (int index = 0; index < entity.length; index += 2) names.put(entity[index], entity[index + 1]);
        return new ClientQuotaAlteration(new ClientQuotaEntity(names), List.of(new ClientQuotaAlteration.Op(key, value)));
    }

    static void set(Admin admin, String broker, String name, String value) throws Exception {
        AlterConfigOp operation = new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.BROKER, broker), List.of(operation))).all().get();
    }

    @SuppressWarnings("deprecation")
    static SortedSet<String> state(Admin admin) throws Exception {
        SortedSet<String> lines = new TreeSet<>();
        lines.add("cluster " + admin.describeCluster().clusterId().get());
        Set<String> topics = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        List<ConfigResource> resources = new ArrayList<>(List.of(new ConfigResource(ConfigResource.Type.BROKER, "2")));
        for (TopicDescription topic : admin.describeTopics(topics).all().get().values()) {
            lines.add("id " + topic.name() + " " + topic.topicId());
            topic.partitions().forEach(it -> lines.add("replicas " + topic.name() + " " + it.partition() + " " + Arrays.toString(it.replicas().stream().mapToInt(node -> node.id()).toArray())));
            resources.add(new ConfigResource(ConfigResource.Type.TOPIC, topic.name()));
        }
        admin.describeConfigs(resources).all().get().forEach((resource, config) -> config.entries().stream()
            .filter(entry -> entry.source().name().startsWith("DYNAMIC"))
            .forEach(entry -> lines.add("config " + resource.name() + " " + entry.name() + "=" + entry.value())));
        admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> lines.add("acl " + acl));
        admin.describeUserScramCredentials().all().get().values().forEach(user -> lines.add("user " + user));
        for (String type : List.of("user", "client-id", "ip"))
            admin.describeClientQuotas(ClientQuotaFilter.contains(List.of(ClientQuotaFilterComponent.ofEntityType(type)))).entities().get()
                .forEach((entity, values) -> lines.add("quota " + new TreeMap<>(entity.entries()) + " " + new TreeMap<>(values)));
        admin.describeDelegationToken().delegationTokens().get().forEach(token -> lines.add("token " + token.tokenInfo() + " " + token.hmacAsBase64String()));
        admin.listConsumerGroupOffsets("billing").partitionsToOffsetAndMetadata().get().forEach((partition, offset) -> lines.add("offset " + partition + " " + offset.offset()));
        return lines;
    }
}
