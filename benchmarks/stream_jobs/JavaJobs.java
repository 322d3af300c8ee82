import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.ObjectWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;

/** The jobs in Kafka Streams, with default settings and Jackson. The arguments are described in __init__.py. */
public class JavaJobs {
    public record Order(long id, String user, String item, String category, int quantity, long price, String country, String status, long time) {}
    public record Sale(long id, String user, String category, long total) {}
    public record Totals(long count, long sum) {}
    public record User(String name, String tier) {}
    public record Enriched(long id, long price, String name, String tier) {}

    private static final Serde<String> KEY = Serdes.String();
    private static long processed;

    public static void main(String[] unused) {
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            run(lines.nextLine().split("\t"));
            System.out.println("closed");
        }
    }

    private static void run(String[] arguments) {
        String job = arguments[1], output = arguments[4];
        CompletableFuture<Void> finished = new CompletableFuture<>();
        processed = 0;
        long warmCount = Long.parseLong(arguments[5]), count = Long.parseLong(arguments[6]);
        Runnable counting = () -> {
            if (++processed == warmCount || processed == count) System.out.println(processed);
            if (processed == count) finished.complete(null);
        };
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, Order> orders = builder.stream("orders", Consumed.with(KEY, serde(Order.class))).peek((key, order) -> counting.run());
        if (job.equals("map")) {
            orders.filter((key, order) -> order.status().equals("paid"))
                .mapValues(order -> new Sale(order.id(), order.user(), order.category().toUpperCase(Locale.ROOT), order.quantity() * order.price()))
                .to(output, Produced.with(KEY, serde(Sale.class)));
        } else if (job.equals("window") || job.equals("regroup")) {
            if (job.equals("regroup")) {
                orders = orders.selectKey((key, order) -> order.item())
                    .repartition(Repartitioned.with(KEY, serde(Order.class)))
                    .peek((key, order) -> counting.run());
            }
            orders.groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), Duration.ofMinutes(job.equals("window") ? 0 : 60)))
                .aggregate(
                    () -> new Totals(0, 0),
                    (key, order, totals) -> new Totals(totals.count() + 1, totals.sum() + order.price()),
                    Materialized.with(KEY, serde(Totals.class)))
                .toStream()
                .to(output, Produced.with(WindowedSerdes.timeWindowedSerdeFrom(String.class, 60_000), serde(Totals.class)));
        } else {
            KTable<String, User> users = builder.table("users", Consumed.with(KEY, serde(User.class)));
            orders.join(users, (order, user) -> new Enriched(order.id(), order.price(), user.name(), user.tier()))
                .to(output, Produced.with(KEY, serde(Enriched.class)));
        }
        Map<String, String> settings =
            Map.of("application.id", output, "bootstrap.servers", arguments[0], "processing.guarantee", arguments[2], "state.dir", arguments[3]);
        try (KafkaStreams streams = new KafkaStreams(builder.build(), new StreamsConfig(settings))) {
            streams.setUncaughtExceptionHandler(error -> {
                finished.completeExceptionally(error);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
            finished.join();
        }
    }

    private static <T> Serde<T> serde(Class<T> type) {
        ObjectWriter writer = new ObjectMapper().writerFor(type);
        ObjectReader reader = new ObjectMapper().readerFor(type);
        return Serdes.serdeFrom(
            (topic, value) -> value == null ? null : unchecked(() -> writer.writeValueAsBytes(value)),
            (topic, data) -> data == null ? null : unchecked(() -> reader.<T>readValue(data)));
    }

    private interface Conversion<T> {
        T run() throws IOException;
    }

    private static <T> T unchecked(Conversion<T> conversion) {
        try {
            return conversion.run();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
