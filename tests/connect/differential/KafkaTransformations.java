import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.storage.SimpleHeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;

/** Reads the cases of transformations.py as a JSON array, and prints Kafka's results as another. */
public class KafkaTransformations {
    public record Case(String type, Map<String, String> settings, Map<String, String> converter, String topic, String data, long time) {}

    public static void main(String[] unused) throws Exception {
        var mapper = new ObjectMapper();
        var results = new ArrayList<Object>();
        for (Case one : mapper.readValue(System.in, Case[].class)) {
            try {
                results.add(resultOf(one));
            } catch (RuntimeException failure) {
                results.add(Map.of("error", failure.toString()));
            }
        }
        mapper.writeValue(System.out, results);
    }

    @SuppressWarnings("unchecked")
    static Object resultOf(Case one) throws ReflectiveOperationException {
        var json = new JsonConverter();
        json.configure(one.converter, false);
        var step = (Transformation<SinkRecord>) Class.forName(one.type).getDeclaredConstructor().newInstance();
        step.configure(one.settings);
        var part = json.toConnectData(one.topic, one.data == null ? null : one.data.getBytes(StandardCharsets.UTF_8));
        var given = new SinkRecord(one.topic, 1, part.schema(), part.value(), part.schema(), part.value(), 2, one.time, TimestampType.CREATE_TIME);
        given.headers().addString("a", "first");
        var made = step.apply(given);
        if (made == null) {
            return Map.of();
        }
        var headers = new LinkedHashMap<String, String>();
        var text = new SimpleHeaderConverter();
        made.headers().forEach(h -> headers.put(headers.size() + h.key(), decoded(text.fromConnectHeader("", h.key(), h.schema(), h.value()))));
        return Map.of(
            "topic", made.topic(), "headers", headers,
            "key", decoded(json.fromConnectData("", made.keySchema(), made.key())),
            "value", decoded(json.fromConnectData("", made.valueSchema(), made.value())));
    }

    static String decoded(byte[] data) {
        return data == null ? "\"<no bytes>\"" : new String(data, StandardCharsets.UTF_8);
    }
}
