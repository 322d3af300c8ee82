import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeSet;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.processor.internals.InternalTopologyBuilder;
import org.apache.kafka.streams.state.*;
import org.apache.kafka.streams.test.TestRecord;

/**
 * Runs topologies in Kafka Streams' TopologyTestDriver: one JSON case per input line, one JSON result per output line.
 *
 * <p>cases.py defines the format. The user functions here must compute the same results as those in functions.py.
 */
@SuppressWarnings({"unchecked", "rawtypes", "deprecation"})
public final class Differential {
    private static final ObjectMapper JSON = new ObjectMapper();
    private final StreamsBuilder builder;
    private final Map<String, Object> results = new HashMap<>();

    private Differential(StreamsBuilder builder) {
        this.builder = builder;
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println(JSON.writeValueAsString(run(JSON.readTree(line), arguments[0])));
            System.out.flush();
        }
    }

    private static ObjectNode run(JsonNode testCase, String stateDirectory) throws ReflectiveOperationException {
        Properties settings = new Properties();
        settings.put("application.id", "app");
        settings.put("bootstrap.servers", "127.0.0.1:1");
        settings.put("state.dir", stateDirectory);
        settings.put("default.key.serde", Serdes.StringSerde.class.getName());
        settings.put("default.value.serde", Serdes.StringSerde.class.getName());
        testCase.get("settings").properties().forEach(entry -> settings.put(entry.getKey(), entry.getValue().asText()));

        ObjectNode result = JSON.createObjectNode();
        ArrayNode outputs = result.putArray("outputs");
        try {
            Differential steps = new Differential(new StreamsBuilder(new TopologyConfig(new StreamsConfig(settings))));
            for (JsonNode step : testCase.get("steps")) {
                steps.results.put(step.get("id").asText(), steps.apply(step));
            }
            Topology topology = steps.builder.build(settings);
            String description = topology.describe().toString();
            try (TopologyTestDriver driver = new TopologyTestDriver(topology, settings, Instant.EPOCH)) {
                result.put("description", description);
                describeInternalTopics(topology, result);
                for (JsonNode record : testCase.get("records")) {
                    pipe(driver, record);
                    outputs.add(drain(driver));
                }
            }
        } catch (RuntimeException failure) {
            Throwable cause = failure;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            result.put("error", cause + (cause.getStackTrace().length > 0 ? " at " + cause.getStackTrace()[0] : ""));
        }
        return result;
    }

    /** The public API does not expose changelog settings or co-partition groups. */
    private static void describeInternalTopics(Topology topology, ObjectNode result) throws ReflectiveOperationException {
        Field field = Topology.class.getDeclaredField("internalTopologyBuilder");
        field.setAccessible(true);
        InternalTopologyBuilder internal = (InternalTopologyBuilder) field.get(topology);
        ObjectNode changelogs = result.putObject("changelogs");
        internal.subtopologyToTopicsInfo().values().forEach(topics -> topics.nonSourceChangelogTopics().forEach(
            topic -> changelogs.set(topic.name(), JSON.valueToTree(topic.properties(Map.of(), Duration.ofDays(1).toMillis())))));
        result.set("copartition_groups", JSON.valueToTree(internal.copartitionGroups()));
    }

    private static void pipe(TopologyTestDriver driver, JsonNode record) {
        if (record.has("advance_ms")) {
            driver.advanceWallClockTime(millis(record, "advance_ms"));
            return;
        }
        RecordHeaders headers = new RecordHeaders();
        for (JsonNode header : record.path("headers")) {
            headers.add(header.get(0).asText(), header.get(1).isNull() ? null : header.get(1).asText().getBytes(StandardCharsets.UTF_8));
        }
        driver.createInputTopic(record.get("topic").asText(), new StringSerializer(), new StringSerializer())
            .pipeInput(new TestRecord<>(string(record, "key"), string(record, "value"), headers, record.get("timestamp").asLong()));
    }

    private static ObjectNode drain(TopologyTestDriver driver) {
        ObjectNode produced = JSON.createObjectNode();
        for (String topic : new TreeSet<>(driver.producedTopicNames())) {
            for (TestRecord<byte[], byte[]> record :
                driver.createOutputTopic(topic, new ByteArrayDeserializer(), new ByteArrayDeserializer()).readRecordsToList()) {
                ArrayNode headers = produced.withArrayProperty(topic).addArray()
                    .add(hex(record.key())).add(hex(record.value())).add(record.timestamp()).addArray();
                for (Header header : record.headers()) {
                    headers.addArray().add(header.key()).add(hex(header.value()));
                }
            }
        }
        return produced;
    }

    // Steps

    private Object apply(JsonNode step) {
        String operator = step.get("op").asText();
        Object input = results.get(step.path("of").asText());
        if (input == null) {
            return source(operator, step);
        } else if (input instanceof KStream stream) {
            return onStream(operator, stream, step);
        } else if (input instanceof KTable table) {
            return onTable(operator, table, step);
        }
        return ((List) input).get(step.get("index").asInt());
    }

    private Object source(String operator, JsonNode step) {
        String topic = step.get("topic").asText();
        Consumed<Object, Object> consumed = Consumed.as(string(step, "name"));
        return switch (operator) {
            case "stream" -> builder.stream(topic, consumed);
            case "table" -> step.has("store") ? builder.table(topic, consumed, materialized(step)) : builder.table(topic, consumed);
            case "global_table" ->
                step.has("store") ? builder.globalTable(topic, consumed, materialized(step)) : builder.globalTable(topic, consumed);
            default -> throw new AssertionError(operator);
        };
    }

    private Object onStream(String operator, KStream<Object, Object> stream, JsonNode step) {
        int salt = step.path("salt").asInt();
        Named named = named(step);
        return switch (operator) {
            case "filter" -> stream.filter((key, value) -> accepts(salt, key, value), named);
            case "filter_not" -> stream.filterNot((key, value) -> !accepts(salt, key, value), named);
            case "map_values" -> stream.mapValues((key, value) -> newValue(salt, key, value), named);
            case "map" -> stream.map((key, value) -> KeyValue.pair(newKey(salt, key, value), newValue(salt, key, value)), named);
            case "select_key" -> stream.selectKey((key, value) -> newKey(salt, key, value), named);
            case "flat_map_values" -> stream.flatMapValues((key, value) -> pieces(salt, key, value), named);
            case "flat_map" -> stream.flatMap(
                (key, value) -> pieces(salt, key, value).stream().map(piece -> KeyValue.pair(newKey(salt, key, piece), piece)).toList(),
                named);
            case "peek" -> stream.peek((key, value) -> { }, named);
            case "foreach" -> {
                stream.foreach((key, value) -> { }, named);
                yield null;
            }
            case "merge" -> stream.merge((KStream) other(step), named);
            case "split" -> split(stream, step, salt);
            case "repartition" -> stream.repartition(Repartitioned.as(string(step, "name")));
            case "to" -> {
                stream.to(step.get("topic").asText(), Produced.as(string(step, "name")));
                yield null;
            }
            case "to_dynamic" -> {
                String prefix = step.get("topic").asText();
                stream.to((key, value, context) -> prefix + "-" + mix(salt, key, value) % 2, Produced.as(string(step, "name")));
                yield null;
            }
            case "to_table" -> step.has("store") ? stream.toTable(named, materialized(step)) : stream.toTable(named);
            case "aggregate" -> aggregate(stream, step, salt);
            case "cogroup" -> cogroup(stream, step, salt);
            case "process" -> process(stream, step);
            case "stream_join" -> streamJoin(stream, step);
            case "table_join" -> {
                Joined joined = Joined.as(string(step, "name")).withGracePeriod(step.has("grace") ? millis(step, "grace") : null);
                ValueJoinerWithKey joiner = Differential::joinWithKey;
                KTable table = (KTable) other(step);
                yield is(step, "how", "left") ? stream.leftJoin(table, joiner, joined) : stream.join(table, joiner, joined);
            }
            case "global_join" -> {
                KeyValueMapper selector = (key, value) -> newKey(salt, key, value);
                ValueJoinerWithKey joiner = Differential::joinWithKey;
                GlobalKTable table = (GlobalKTable) other(step);
                yield is(step, "how", "left") ? stream.leftJoin(table, selector, joiner, named) : stream.join(table, selector, joiner, named);
            }
            default -> throw new AssertionError(operator);
        };
    }

    private static List<KStream> split(KStream<Object, Object> stream, JsonNode step, int salt) {
        List<KStream> branches = new ArrayList<>();
        (step.has("name") ? stream.split(named(step)) : stream.split())
            .branch((key, value) -> !accepts(salt, key, value), Branched.withConsumer(branches::add))
            .branch((key, value) -> accepts(salt + 1, key, value), Branched.withConsumer(branches::add))
            .defaultBranch(Branched.withConsumer(branches::add));
        return branches;
    }

    private static KGroupedStream<Object, Object> group(KStream<Object, Object> stream, JsonNode step, int salt) {
        // Without a key serde here, a windowed result would have none.
        Grouped grouped = Grouped.with(string(step, "group_name"), Serdes.String(), null);
        return step.path("by_key").asBoolean() ? stream.groupByKey(grouped) : stream.groupBy((key, value) -> newKey(salt, key, value), grouped);
    }

    private static KTable aggregate(KStream<Object, Object> stream, JsonNode step, int salt) {
        KGroupedStream<Object, Object> grouped = group(stream, step, salt);
        Named named = named(step);
        Materialized store = materialized(step).withKeySerde(Serdes.String());
        boolean hasStore = step.has("store") || step.has("retention");
        Initializer<Object> initializer = () -> "0";
        Aggregator<Object, Object, Object> adder = (key, value, total) -> add(total, "+", value);
        Reducer<Object> reducer = (total, value) -> add(total, "+", value);
        String how = step.get("how").asText();
        JsonNode window = step.get("window");
        if (window == null) {
            Aggregator<Object, Object, Object> deleting = (key, value, total) -> mix(salt, total, value) % 11 == 0 ? null : add(total, "+", value);
            return switch (how) {
                case "count" -> hasStore ? grouped.count(named, store) : grouped.count(named);
                case "reduce" -> grouped.reduce(reducer, named, store);
                default -> grouped.aggregate(initializer, deleting, named, store);
            };
        }
        EmitStrategy emit = step.path("on_close").asBoolean() ? EmitStrategy.onWindowClose() : EmitStrategy.onWindowUpdate();
        if (is(window, "kind", "session")) {
            SessionWindowedKStream<Object, Object> sessions = grouped.windowedBy(sessionWindows(window)).emitStrategy(emit);
            return switch (how) {
                case "count" -> hasStore ? sessions.count(named, store) : sessions.count(named);
                case "reduce" -> sessions.reduce(reducer, named, store);
                default -> sessions.aggregate(initializer, adder, (key, left, right) -> add(left, "&", right), named, store);
            };
        }
        TimeWindowedKStream<Object, Object> windows =
            (is(window, "kind", "sliding") ? grouped.windowedBy(slidingWindows(window)) : grouped.windowedBy(timeWindows(window))).emitStrategy(emit);
        return switch (how) {
            case "count" -> hasStore ? windows.count(named, store) : windows.count(named);
            case "reduce" -> windows.reduce(reducer, named, store);
            default -> windows.aggregate(initializer, adder, named, store);
        };
    }

    private KTable cogroup(KStream<Object, Object> stream, JsonNode step, int salt) {
        KGroupedStream<Object, Object> first = group(stream, step, salt);
        KGroupedStream<Object, Object> second = ((KStream<Object, Object>) other(step)).groupByKey();
        CogroupedKStream<Object, Object> cogrouped = first.<Object>cogroup((key, value, total) -> add(total, "+", value))
            .cogroup(second, (key, value, total) -> add(total, "*", value));
        Initializer<Object> initializer = () -> "0";
        Materialized store = materialized(step).withKeySerde(Serdes.String());
        JsonNode window = step.get("window");
        if (window == null) {
            return cogrouped.aggregate(initializer, named(step), store);
        } else if (is(window, "kind", "session")) {
            return cogrouped.windowedBy(sessionWindows(window))
                .aggregate(initializer, (key, left, right) -> add(left, "&", right), named(step), store);
        }
        return (is(window, "kind", "sliding") ? cogrouped.windowedBy(slidingWindows(window)) : cogrouped.windowedBy(timeWindows(window)))
            .aggregate(initializer, named(step), store);
    }

    private KStream streamJoin(KStream<Object, Object> stream, JsonNode step) {
        JoinWindows windows = JoinWindows.ofTimeDifferenceAndGrace(millis(step, "before"), millis(step, "grace")).after(millis(step, "after"));
        StreamJoined joined = StreamJoined.as(string(step, "store")).withName(string(step, "name"));
        ValueJoinerWithKey joiner = Differential::joinWithKey;
        KStream right = (KStream) other(step);
        return switch (step.get("how").asText()) {
            case "inner" -> stream.join(right, joiner, windows, joined);
            case "left" -> stream.leftJoin(right, joiner, windows, joined);
            default -> stream.outerJoin(right, joiner, windows, joined);
        };
    }

    private KStream process(KStream<Object, Object> stream, JsonNode step) {
        String store = step.get("store").asText();
        builder.addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(store), Serdes.String(), Serdes.String()));
        ProcessorSupplier<Object, Object, Object, Object> supplier = () -> new Collector(store, step);
        return step.has("name") ? stream.process(supplier, named(step), store) : stream.process(supplier, store);
    }

    /** Appends values per key, and forwards and deletes all entries at each punctuation. */
    private static final class Collector implements Processor<Object, Object, Object, Object> {
        private final String storeName;
        private final JsonNode step;
        private KeyValueStore<String, String> store;

        Collector(String storeName, JsonNode step) {
            this.storeName = storeName;
            this.step = step;
        }

        @Override
        public void init(ProcessorContext<Object, Object> context) {
            store = context.getStateStore(storeName);
            PunctuationType clock = is(step, "clock", "wall") ? PunctuationType.WALL_CLOCK_TIME : PunctuationType.STREAM_TIME;
            context.schedule(millis(step, "interval"), clock, now -> {
                List<KeyValue<String, String>> entries = new ArrayList<>();
                try (KeyValueIterator<String, String> all = store.all()) {
                    all.forEachRemaining(entries::add);
                }
                for (KeyValue<String, String> entry : entries) {
                    context.forward(new Record<>(entry.key, entry.value, now));
                    store.delete(entry.key);
                }
            });
        }

        @Override
        public void process(Record<Object, Object> record) {
            String key = text(record.key());
            store.put(key, add(store.get(key), "+", record.value()));
        }
    }

    private Object onTable(String operator, KTable<Object, Object> table, JsonNode step) {
        int salt = step.path("salt").asInt();
        Named named = named(step);
        boolean hasStore = step.has("store");
        Predicate<Object, Object> predicate = (key, value) -> accepts(salt, key, value);
        ValueMapperWithKey<Object, Object, Object> mapper = (key, value) -> newValue(salt, key, value);
        return switch (operator) {
            case "filter" -> hasStore ? table.filter(predicate, named, materialized(step)) : table.filter(predicate, named);
            case "filter_not" -> hasStore ? table.filterNot(predicate, named, materialized(step)) : table.filterNot(predicate, named);
            case "map_values" -> hasStore ? table.mapValues(mapper, named, materialized(step)) : table.mapValues(mapper, named);
            case "to_stream" -> table.toStream(named);
            case "suppress" -> table.suppress(suppressed(step));
            case "regroup" -> regroup(table, step, salt);
            case "join" -> tableJoin(table, step);
            case "foreign_key_join" -> {
                java.util.function.BiFunction extractor = (key, value) -> newKey(salt, key, value);
                TableJoined joined = TableJoined.as(string(step, "name"));
                ValueJoiner joiner = Differential::join;
                KTable right = (KTable) other(step);
                yield is(step, "how", "left")
                    ? table.leftJoin(right, extractor, joiner, joined, materialized(step))
                    : table.join(right, extractor, joiner, joined, materialized(step));
            }
            default -> throw new AssertionError(operator);
        };
    }

    private KTable tableJoin(KTable table, JsonNode step) {
        KTable right = (KTable) other(step);
        ValueJoiner joiner = Differential::join;
        Named named = named(step);
        boolean hasStore = step.has("store");
        return switch (step.get("how").asText()) {
            case "inner" -> hasStore ? table.join(right, joiner, named, materialized(step)) : table.join(right, joiner, named);
            case "left" -> hasStore ? table.leftJoin(right, joiner, named, materialized(step)) : table.leftJoin(right, joiner, named);
            default -> hasStore ? table.outerJoin(right, joiner, named, materialized(step)) : table.outerJoin(right, joiner, named);
        };
    }

    private static KTable regroup(KTable<Object, Object> table, JsonNode step, int salt) {
        KGroupedTable<Object, Object> grouped = table.groupBy(
            (key, value) -> KeyValue.pair(newKey(salt, key, value), text(value)), Grouped.as(string(step, "group_name")));
        return switch (step.get("how").asText()) {
            case "count" -> step.has("store") ? grouped.count(named(step), materialized(step)) : grouped.count(named(step));
            case "reduce" -> grouped.reduce(
                (total, value) -> add(total, "+", value), (total, value) -> add(total, "-", value), named(step), materialized(step));
            default -> grouped.aggregate(
                () -> "0", (key, value, total) -> add(total, "+", value), (key, value, total) -> add(total, "-", value),
                named(step), materialized(step));
        };
    }

    private static Suppressed suppressed(JsonNode step) {
        Suppressed suppressed = !step.has("limit") ? Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded())
            : Suppressed.untilTimeLimit(millis(step, "limit"), step.has("max_records")
                ? Suppressed.BufferConfig.maxRecords(step.get("max_records").asLong()) : Suppressed.BufferConfig.unbounded());
        return step.has("name") ? suppressed.withName(step.get("name").asText()) : suppressed;
    }

    // Arguments

    private Object other(JsonNode step) {
        return results.get(step.get("other").asText());
    }

    private static Named named(JsonNode step) {
        return step.has("name") ? Named.as(step.get("name").asText()) : new Named((String) null) { };
    }

    private static Materialized materialized(JsonNode step) {
        if (step.has("history")) {
            return Materialized.as(Stores.persistentVersionedKeyValueStore(step.get("store").asText(), millis(step, "history")));
        }
        Materialized store = step.has("store") ? Materialized.as(step.get("store").asText()) : Materialized.with(null, null);
        return step.has("retention") ? store.withRetention(millis(step, "retention")) : store;
    }

    private static TimeWindows timeWindows(JsonNode window) {
        return TimeWindows.ofSizeAndGrace(millis(window, "size"), millis(window, "grace"))
            .advanceBy(millis(window, window.has("advance") ? "advance" : "size"));
    }

    private static SlidingWindows slidingWindows(JsonNode window) {
        return SlidingWindows.ofTimeDifferenceAndGrace(millis(window, "size"), millis(window, "grace"));
    }

    private static SessionWindows sessionWindows(JsonNode window) {
        return SessionWindows.ofInactivityGapAndGrace(millis(window, "size"), millis(window, "grace"));
    }

    private static Duration millis(JsonNode node, String field) {
        return Duration.ofMillis(node.get(field).asLong());
    }

    private static String string(JsonNode node, String field) {
        return node.hasNonNull(field) ? node.get(field).asText() : null;
    }

    private static boolean is(JsonNode node, String field, String value) {
        return value.equals(string(node, field));
    }

    private static String hex(byte[] bytes) {
        return bytes == null ? null : HexFormat.of().formatHex(bytes);
    }

    // User functions

    private static String text(Object value) {
        return value instanceof Windowed windowed
            ? windowed.key() + "@" + windowed.window().start() + "/" + windowed.window().end() : String.valueOf(value);
    }

    private static int mix(int salt, Object key, Object value) {
        java.util.zip.CRC32 checksum = new java.util.zip.CRC32();
        checksum.update((salt + text(key) + text(value)).getBytes(StandardCharsets.UTF_8));
        return (int) (checksum.getValue() % 9973);
    }

    private static String shorten(String value) {
        return value.length() <= 48 ? value : "#" + mix(0, "", value) + value.substring(value.length() - 24);
    }

    private static boolean accepts(int salt, Object key, Object value) {
        return mix(salt, key, value) % 4 != 0;
    }

    private static Object newKey(int salt, Object key, Object value) {
        int mixed = mix(salt, key, value);
        return mixed % 10 == 0 ? null : "k" + mixed % 3;
    }

    private static Object newValue(int salt, Object key, Object value) {
        return mix(salt + 1, key, value) % 10 == 0 ? null : shorten(text(value) + "'");
    }

    private static List<Object> pieces(int salt, Object key, Object value) {
        return List.<Object>of(shorten(text(value) + "a"), shorten(text(value) + "b")).subList(0, mix(salt, key, value) % 3);
    }

    private static String add(Object total, String sign, Object value) {
        return shorten(text(total) + sign + text(value));
    }

    private static Object join(Object left, Object right) {
        return shorten("(" + text(left) + "," + text(right) + ")");
    }

    private static Object joinWithKey(Object key, Object left, Object right) {
        return shorten(text(key) + join(left, right));
    }
}
