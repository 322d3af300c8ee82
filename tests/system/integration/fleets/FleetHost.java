import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Apache Kafka's Java client as any number of group members in one JVM: `FleetHost BOOTSTRAP`. hosts.py explains the lines. */
public final class FleetHost {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Duration POLL = Duration.ofMillis(500);

    public static void main(String[] arguments) throws IOException {
        Map<String, Member> members = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Properties common = commonSettings(arguments[0]);
        print(Map.of("event", "ready"));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonNode command = JSON.readTree(line);
            String name = command.get("member").asText();
            if (command.get("op").asText().equals("stop")) {
                members.get(name).isStopping = true;
            } else {
                members.put(name, new Member(command, common));
                members.get(name).start();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static Properties commonSettings(String bootstrap) throws IOException {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("key.deserializer", StringDeserializer.class.getName());
        settings.put("value.deserializer", StringDeserializer.class.getName());
        settings.put("max.poll.records", "10");
        // Members of one group have the same client id, for their quota, so their MBeans would clash.
        settings.put("metric.reporters", "");
        if (System.getenv("KAFKA_SECURITY") != null) {
            JsonNode security = JSON.readTree(System.getenv("KAFKA_SECURITY"));
            String login = "org.apache.kafka.common.security.scram.ScramLoginModule required username=%s password=%s;";
            settings.put("security.protocol", "SASL_SSL");
            settings.put("sasl.mechanism", "SCRAM-SHA-256");
            settings.put("sasl.jaas.config", login.formatted(security.get("user"), security.get("password")));
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", security.get("authority").asText());
        }
        return settings;
    }

    private static void print(Map<String, Object> event) {
        System.out.println(JSON.valueToTree(event).toString());
    }

    private static final class Member extends Thread {
        volatile boolean isStopping;
        private final JsonNode command;
        private final Properties settings = new Properties();
        private final String group;
        private int recordsCount;

        Member(JsonNode command, Properties common) {
            super(command.get("member").asText());
            this.command = command;
            group = command.get("group").asText();
            settings.putAll(common);
            settings.put("group.id", group);
            settings.put("client.id", group);
        }

        @Override
        public void run() {
            try {
                if (command.get("protocol").asText().equals("share")) {
                    runShareConsumer();
                } else {
                    runConsumer();
                }
                print(Map.of("event", "closed", "member", getName()));
            } catch (RuntimeException error) {
                error.printStackTrace();
                print(Map.of("event", "closed", "member", getName(), "error", error + ", caused by " + error.getCause()));
            }
        }

        private boolean isRunning() {
            return !isStopping && recordsCount < command.get("records_max").asInt();
        }

        private void runConsumer() {
            settings.put("group.protocol", command.get("protocol").asText());
            settings.put("auto.offset.reset", "earliest");
            if (command.hasNonNull("instance_id")) {
                settings.put("group.instance.id", command.get("instance_id").asText());
            }
            if (command.get("protocol").asText().equals("classic")) {
                Class<?> assignor = command.get("assignor").asText().equals("range") ? RangeAssignor.class : CooperativeStickyAssignor.class;
                settings.put("partition.assignment.strategy", assignor.getName());
                settings.put("session.timeout.ms", command.get("session_ms").asText());
            }
            try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings)) {
                consumer.subscribe(List.of(group));
                while (isRunning()) {
                    List<String> handled = new ArrayList<>();
                    consumer.poll(POLL).forEach(record -> handled.add(record.key()));
                    recordsCount += handled.size();
                    report(handled);
                }
            }
        }

        private void runShareConsumer() {
            settings.put("share.acknowledgement.mode", "explicit");
            settings.put("share.acquire.mode", command.get("record_limit").asBoolean() ? "record_limit" : "batch_optimized");
            try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(settings)) {
                consumer.subscribe(List.of(group));
                while (isRunning()) {
                    List<String> handled = new ArrayList<>();
                    for (ConsumerRecord<String, String> record : consumer.poll(POLL)) {
                        recordsCount++;
                        AcknowledgeType outcome = outcomeOf(record);
                        consumer.acknowledge(record, outcome);
                        if (outcome == AcknowledgeType.ACCEPT) {
                            handled.add(record.key());
                        }
                    }
                    report(handled);
                }
            }
        }

        private static AcknowledgeType outcomeOf(ConsumerRecord<String, String> record) {
            if (record.key().startsWith("rejected")) {
                return AcknowledgeType.REJECT;
            }
            boolean isFirst = record.deliveryCount().orElseThrow() == 1;
            if (record.key().startsWith("failing") || (record.key().startsWith("flaky") && isFirst)) {
                return AcknowledgeType.RELEASE;
            }
            return AcknowledgeType.ACCEPT;
        }

        private void report(List<String> handled) {
            if (!handled.isEmpty()) {
                print(Map.of("event", "handled", "member", getName(), "jobs", handled));
            }
        }
    }
}
