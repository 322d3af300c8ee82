import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Confluent's Parallel Consumer in benchmarks.handlers. It takes the arguments of python_handlers.py, without the contender. */
public class ParallelHandlers {
    // The JIT compiler needs the earlier passes.
    private static final int PASSES = 3;

    private record Times(long wallNs, long cpuNs) {
        static Times now() {
            Duration cpu = ProcessHandle.current().info().totalCpuDuration().orElseThrow();
            return new Times(System.nanoTime(), cpu.toNanos());
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        String result = "";
        for (int pass = 0; pass < PASSES; pass++) {
            result = run(arguments[0], arguments[1], Integer.parseInt(arguments[2]), Integer.parseInt(arguments[3]), Integer.parseInt(arguments[4]));
        }
        System.out.println(result);
        System.exit(0);
    }

    private static String run(String bootstrap, String topic, int count, int concurrency, int handlerMs) throws InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", UUID.randomUUID().toString(), "auto.offset.reset", "earliest", "enable.auto.commit", false);
        var options = ParallelConsumerOptions.<String, byte[]>builder()
            .consumer(new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(concurrency)
            .build();
        var start = new AtomicReference<Times>();
        var remaining = new CountDownLatch(count);
        var processor = ParallelStreamProcessor.createEosStreamProcessor(options);
        processor.subscribe(List.of(topic));
        processor.poll(context -> {
            if (start.get() == null) {
                start.compareAndSet(null, Times.now());
            }
            long endNs = System.nanoTime() + handlerMs * 1_000_000L;
            while (System.nanoTime() < endNs) {
                LockSupport.parkNanos(endNs - System.nanoTime());
            }
            remaining.countDown();
        });
        remaining.await();
        Times end = Times.now();
        processor.close();
        return "{\"wall_s\": " + (end.wallNs() - start.get().wallNs()) / 1e9 + ", \"cpu_s\": " + (end.cpuNs() - start.get().cpuNs()) / 1e9 + "}";
    }
}
