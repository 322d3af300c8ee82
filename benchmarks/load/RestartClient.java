import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client during a rolling restart: `RestartClient BOOTSTRAP NAME`. restart_load.py describes the roles and the lines. */
public final class RestartClient {
    private static final int PARTITIONS = 3;
    private static final long PAUSE_MS = 50;
    private static final Duration POLL = Duration.ofMillis(200);
    private static volatile boolean isProducing = true;
    private static volatile boolean isConsuming = true;
    private static String bootstrap;
    private static String name;

    private interface Work {
        void run(String role) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        name = arguments[1];
        start("producer", RestartClient::produce);
        start("transactions", RestartClient::produce);
        start("classic", role -> consume(role, name + "-producer"));
        start("consumer", role -> consume(role, name + "-transactions"));
        start("share", RestartClient::share);
        System.in.read();
        isProducing = false;
        System.in.readAllBytes();
        isConsuming = false;
    }

    private static void start(String role, Work work) {
        new Thread(() -> {
            try {
                work.run(role);
            } catch (Exception error) {
                report(role, "error", error);
            }
            report(role, "closed", "");
        }).start();
    }

    private static void report(String role, String event, Object detail) {
        System.out.println(role + " " + event + " " + detail.toString().replace('\n', ' '));
    }

    private static void produce(String role) throws InterruptedException {
        boolean isTransactional = role.equals("transactions");
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
        if (isTransactional) settings.put("transactional.id", name);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) producer.initTransactions();
            for (int first = 0; isProducing; first += PARTITIONS) {
                Thread.sleep(PAUSE_MS);
                try {
                    if (isTransactional) producer.beginTransaction();
                    List<Future<?>> sent = new ArrayList<>();
                    for (int partition = 0; partition < PARTITIONS; partition++) {
                        sent.add(producer.send(new ProducerRecord<>(name + "-" + role, partition, null, "" + (first + partition))));
                    }
                    for (Future<?> result : sent) result.get();
                    if (isTransactional) producer.commitTransaction();
                    for (int partition = 0; partition < PARTITIONS; partition++) report(role, "record", first + partition);
                } catch (KafkaException | ExecutionException error) {
                    report(role, "error", error);
                    if (isTransactional) producer.abortTransaction();
                }
            }
        }
    }

    private static void consume(String role, String topic) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", name + "-" + role, "group.protocol", role,
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (isConsuming) {
                try {
                    var records = consumer.poll(POLL);
                    records.forEach(record -> report(role, "record", record.value()));
                    if (!records.isEmpty()) consumer.commitSync();
                } catch (KafkaException error) {
                    report(role, "error", error);
                }
            }
        }
    }

    private static void share(String role) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", name + "-" + role);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name + "-producer"));
            while (isConsuming) {
                try {
                    consumer.poll(POLL).forEach(record -> report(role, "record", record.value()));
                    consumer.commitSync().values().stream().flatMap(Optional::stream).findFirst()
                        .ifPresent(error -> report(role, "error", error));
                } catch (KafkaException error) {
                    report(role, "error", error);
                }
            }
        }
    }
}
