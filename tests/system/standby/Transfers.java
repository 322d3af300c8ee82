import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Turns each record of `requests` into a debit and a credit, in transactions that include its offset. The argument is the cluster. */
public final class Transfers {
    private Transfers() {}

    public static void main(String[] arguments) {
        Map<String, Object> reading = new HashMap<>(Map.of(
            "bootstrap.servers", arguments[0], "group.id", "transfers", "group.instance.id", "only", "isolation.level", "read_committed",
            "enable.auto.commit", "false", "auto.offset.reset", "earliest", "max.poll.records", "20"));
        Map<String, Object> writing = new HashMap<>(Map.of("bootstrap.servers", arguments[0], "transactional.id", "transfers"));
        try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
             var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of("requests"));
            while (true) {
                ConsumerRecords<String, String> requests = consumer.poll(Duration.ofSeconds(1));
                if (requests.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                for (String topic : List.of("debits", "credits")) {
                    for (ConsumerRecord<String, String> request : requests) {
                        producer.send(new ProducerRecord<>(topic, topic + request.value(), request.value()));
                    }
                    producer.flush();
                }
                producer.sendOffsetsToTransaction(requests.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
            }
        }
    }
}
