import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.VerifiableConsumer;

/**
 * Apache Kafka's own tools, unchanged, many of them in one JVM: its start costs more than most tools do.
 *
 * One JSON object a line on standard input, with an "id" that every response to it bears; bytes are in base64:
 *   {"op": "run", "class": NAME, "arguments": [...],        its response is {"exit": CODE, "output": BYTES, "errors": TEXT,
 *    "input": BYTES, "properties": {...}}                   "has_admin_clients": BOOLEAN}; the properties stay set in the JVM
 *   {"op": "consume", "topic": NAME, "settings": {...}}     begins a VerifiableConsumer; each line it prints is {"event": {...}},
 *                                                           and the last of it is {"ended": true}
 *   {"op": "close"}                                         has the consumer of that id leave its group and end
 *
 * Standard input, output and error belong to the thread that uses them, and to those that it starts. A tool that ends the JVM ends its
 * thread, and what it wants to do at the end of the JVM is done then.
 */
public final class ToolServer {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final PrintStream RESPONSES = new PrintStream(new FileOutputStream(FileDescriptor.out), false, StandardCharsets.UTF_8);
    private static final InheritableThreadLocal<Streams> STREAMS = new InheritableThreadLocal<>();
    private static final Map<Long, VerifiableConsumer> CONSUMERS = new ConcurrentHashMap<>();

    public static void main(String[] arguments) throws IOException {
        OutputStream errors = System.err;
        System.setOut(boundStream(null));
        System.setErr(boundStream(errors));
        Exit.setExitProcedure((code, message) -> end(code));
        Exit.setHaltProcedure((code, message) -> end(code));
        Exit.setShutdownHookAdder((name, hook) -> {
            Streams streams = STREAMS.get();
            if (streams != null) streams.atEnd.add(hook);
        });
        BufferedReader questions = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        System.setIn(new BoundInput());
        for (String line = questions.readLine(); line != null; line = questions.readLine()) {
            JsonNode question = JSON.readTree(line);
            Thread worker = new Thread(() -> perform(question), "tool-" + question.get("id"));
            worker.setDaemon(true);
            worker.start();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void perform(JsonNode question) {
        try {
            performOne(question);
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    private static void performOne(JsonNode question) throws IOException {
        long id = question.get("id").asLong();
        switch (question.get("op").asText()) {
            case "run" -> run(id, question);
            case "consume" -> consume(id, question);
            case "close" -> CONSUMERS.get(id).close();
            default -> throw new IllegalArgumentException(question.toString());
        }
    }

    private static void run(long id, JsonNode question) throws IOException {
        Streams streams = new Streams(question.get("input").binaryValue());
        STREAMS.set(streams);
        question.get("properties").properties().forEach(one -> System.setProperty(one.getKey(), one.getValue().asText()));
        List<String> arguments = new ArrayList<>();
        question.get("arguments").forEach(one -> arguments.add(one.asText()));
        int code = exitCode(question.get("class").asText(), arguments.toArray(String[]::new), streams);
        for (Runnable hook : streams.atEnd) hook.run();
        ObjectNode response = JSON.createObjectNode();
        response.put("exit", code);
        response.put("output", streams.output.toByteArray());
        response.put("errors", streams.errors.toString(StandardCharsets.UTF_8));
        response.put("has_admin_clients", Thread.getAllStackTraces().keySet().stream().anyMatch(ToolServer::isAdminClient));
        say(id, response);
    }

    private static boolean isAdminClient(Thread thread) {
        return thread.getName().startsWith("kafka-admin-client-thread");
    }

    private static int exitCode(String className, String[] arguments, Streams streams) {
        try {
            Class.forName(className).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException failure) {
            if (streams.exitCode == null) {
                failure.getCause().printStackTrace(new PrintStream(streams.errors, true));
                return 1;
            }
        } catch (ReflectiveOperationException failure) {
            throw new IllegalArgumentException(className, failure);
        }
        return streams.exitCode == null ? 0 : streams.exitCode;
    }

    /** The first end counts: a tool may take the throw for a failure, and end once more. */
    private static void end(int code) {
        Streams streams = STREAMS.get();
        if (streams != null && streams.exitCode == null) streams.exitCode = code;
        throw new Ended();
    }

    private static void consume(long id, JsonNode question) {
        Properties settings = new Properties();
        question.get("settings").properties().forEach(one -> settings.put(one.getKey(), one.getValue().asText()));
        StringDeserializer text = new StringDeserializer();
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, text, text);
        PrintStream events = new PrintStream(new EventLines(id), true, StandardCharsets.UTF_8);
        String topic = question.get("topic").asText();
        VerifiableConsumer verifiable = new VerifiableConsumer(consumer, events, topic, -1, false, false, true, 30_000);
        CONSUMERS.put(id, verifiable);
        verifiable.run();
        say(id, JSON.createObjectNode().put("ended", true));
    }

    private static void say(long id, ObjectNode response) {
        response.put("id", id);
        synchronized (RESPONSES) {
            RESPONSES.println(response);
            RESPONSES.flush();
        }
    }

    private static PrintStream boundStream(OutputStream other) {
        return new PrintStream(new BoundOutput(other), true, StandardCharsets.UTF_8);
    }

    private static final class Streams {
        final InputStream input;
        final List<Runnable> atEnd = new CopyOnWriteArrayList<>();
        final ByteArrayOutputStream output = new ByteArrayOutputStream();
        final ByteArrayOutputStream errors = new ByteArrayOutputStream();
        volatile Integer exitCode = null;

        Streams(byte[] input) {
            this.input = new ByteArrayInputStream(input);
        }
    }

    /** What is thrown where a tool would have ended the JVM; no exception, so that those who catch their failures let it pass. */
    @SuppressWarnings("serial")
    private static final class Ended extends Error {
        Ended() {
            super(null, null, false, false);
        }
    }

    /** Reads what the tool of the current thread was given. */
    private static final class BoundInput extends InputStream {
        @Override
        public int read() throws IOException {
            return STREAMS.get().input.read();
        }

        @Override
        public int read(byte[] bytes, int start, int length) throws IOException {
            return STREAMS.get().input.read(bytes, start, length);
        }
    }

    /** Writes to the stream of the current thread: its errors where there are others to fall back to, its output where not. */
    private static final class BoundOutput extends OutputStream {
        private final OutputStream errors;

        BoundOutput(OutputStream errors) {
            this.errors = errors;
        }

        @Override
        public void write(int value) throws IOException {
            write(new byte[] {(byte) value}, 0, 1);
        }

        @Override
        public void write(byte[] bytes, int start, int length) throws IOException {
            Streams streams = STREAMS.get();
            if (streams != null) (errors == null ? streams.output : streams.errors).write(bytes, start, length);
            else if (errors != null) errors.write(bytes, start, length);
        }
    }

    /** Says each whole line that is printed as an event. */
    private static final class EventLines extends OutputStream {
        private final long id;
        private final ByteArrayOutputStream line = new ByteArrayOutputStream();

        EventLines(long id) {
            this.id = id;
        }

        @Override
        public synchronized void write(int value) throws IOException {
            if (value != '\n') {
                line.write(value);
                return;
            }
            ObjectNode response = JSON.createObjectNode();
            response.set("event", JSON.readTree(line.toString(StandardCharsets.UTF_8)));
            line.reset();
            say(id, response);
        }
    }
}
