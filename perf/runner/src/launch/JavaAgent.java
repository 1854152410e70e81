// Sends the load of `streambus perf --client java` with Kafka's producer and consumer.
//
// It is an agent (agent.rs) that prints its address and its token. Its records are those of
// load/payload.rs, so the runner verifies them afterwards.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.net.*;
import java.nio.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.LockSupport;
import org.HdrHistogram.Histogram;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class JavaAgent {
    static final ObjectMapper JSON = new ObjectMapper();
    static final long SECOND = 1_000_000_000L, STALL = 10_000_000L, NEVER = Long.MAX_VALUE / 2;
    static final int STALLS_MAX = 10_000;

    public static void main(String[] arguments) throws Exception {
        var listener = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
        var token = UUID.randomUUID().toString();
        System.out.println("127.0.0.1:" + listener.getLocalPort() + " " + token);
        System.setOut(System.err);
        new Thread(() -> {
            try {
                System.in.transferTo(OutputStream.nullOutputStream());
            } catch (IOException closed) {
                // The runner has ended in any case.
            }
            Runtime.getRuntime().halt(0);
        }).start();
        while (true) {
            var socket = listener.accept();
            new Thread(() -> converse(socket, token)).start();
        }
    }

    static void converse(Socket socket, String token) {
        Crew crew = null;
        try (socket) {
            socket.setTcpNoDelay(true);
            var in = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            if (!JSON.readTree(in.readLine()).path("token").asText().equals(token)) return;
            answer(socket, null, null);
            crew = new Crew(JSON.readTree(in.readLine()));
            answer(socket, null, null);
            for (String line; (line = in.readLine()) != null; ) {
                var order = JSON.readTree(line).get("Order");
                var result = order == null ? crew.finish() : crew.obey(order);
                answer(socket, result, crew.failure);
            }
        } catch (IOException | InterruptedException broken) {
            // The runner reports it.
        } finally {
            if (crew != null) crew.fail("the runner has gone");
        }
    }

    static void answer(Socket socket, Object result, String failure) throws IOException {
        var answer = failure == null ? Collections.singletonMap("Ok", result)
            : Map.of("Err", Map.of("Failed", failure));
        socket.getOutputStream().write((JSON.writeValueAsString(answer) + "\n").getBytes("UTF-8"));
    }

    static long nanos(JsonNode time) {
        return time.get("secs").asLong() * SECOND + time.get("nanos").asLong();
    }

    static long mix(long number) {
        long bits = (number + 1) * 0x9e3779b97f4a7c15L;
        bits = (bits ^ bits >>> 30) * 0xbf58476d1ce4e5b9L;
        bits = (bits ^ bits >>> 27) * 0x94d049bb133111ebL;
        return bits ^ bits >>> 31;
    }

    static class Payload {
        final byte[] pool;
        final long starts, bytesMin, bytesMax, keysEach;

        Payload(JsonNode records, long keysEach) {
            boolean isText = !records.get("compression").asText().equals("none");
            this.keysEach = keysEach;
            starts = isText ? 4 << 20 : 128 << 10;
            bytesMin = records.get("bytes_min").asLong();
            bytesMax = records.get("bytes_max").asLong();
            var filling = ByteBuffer.allocate((int) (starts + bytesMax + 32));
            while (filling.position() < starts + bytesMax) {
                long random = mix(filling.position()), word = random & 255;
                if (isText) filling.put((Long.toHexString(mix(word) >>> word % 48) + " ").getBytes());
                else filling.putLong(Long.reverseBytes(random));
            }
            pool = filling.array();
        }

        byte[] key(long stream, long sequence) {
            if (keysEach == 0) return null;
            return ByteBuffer.allocate(16).putLong(stream).putLong(sequence % keysEach).array();
        }

        byte[] value(long stream, long sequence, long due) {
            long number = sequence + stream * 7_919;
            long bytes = bytesMin + Long.remainderUnsigned(mix(number), bytesMax - bytesMin + 1);
            int start = (int) (number * (bytesMax | 1) & starts - 1);
            var value = Arrays.copyOfRange(pool, start, start + (int) bytes);
            ByteBuffer.wrap(value).putLong(stream << 48 | sequence).putLong(due);
            return value;
        }
    }

    /** Records and their bytes. */
    static class Volume {
        public long records, bytes;

        void add(int valueBytes) {
            records++;
            bytes += valueBytes;
        }
    }

    static class Slice {
        public final Volume produced = new Volume(), consumed = new Volume();
        public long latency_max_ns;
    }

    static class Stall {
        public long from, until, longest;
    }

    interface Work {
        void run() throws Exception;
    }

    /** The threads of one job. Times are nanoseconds since the start. */
    static class Crew {
        final JsonNode job, produce;
        final String topic;
        final int partitions;
        final long from, usualEnd, step, linger, rate, bytesMin, bytesMax;
        final Payload payload;
        final List<Thread> threads = new ArrayList<>();
        final AtomicInteger preparing = new AtomicInteger(), producing = new AtomicInteger();
        final AtomicLong until = new AtomicLong(), sentBytes = new AtomicLong();
        final CountDownLatch started = new CountDownLatch(1);
        volatile long start;
        volatile JsonNode ends;
        volatile String failure;
        // The monitor of the crew guards the rest.
        final Slice total = new Slice();
        final List<Slice> timeline = new ArrayList<>();
        final Histogram acknowledged = new Histogram(3), endToEnd = new Histogram(3);
        final List<Stall> stalls = new ArrayList<>();
        final List<Object> written = new ArrayList<>();
        long unsent;

        Crew(JsonNode job) {
            this.job = job;
            topic = job.get("topic").asText();
            produce = job.at("/workload/produce");
            partitions = job.at("/workload/topic/partitions").asInt();
            payload = new Payload(job.at("/workload/records"), job.get("keys_each").asLong());
            from = nanos(job.at("/window/warm_up"));
            usualEnd = from + nanos(job.at("/window/duration"));
            step = Math.max((usualEnd - from) / 100, 20_000_000);
            linger = produce.get("linger_us").asLong() * 1_000;
            rate = produce.get("rate").asLong();
            bytesMin = job.at("/window/bytes_min").asLong();
            bytesMax = job.get("bytes_max").canConvertToLong() ? job.get("bytes_max").asLong() : NEVER;
            until.set(bytesMin > 0 ? NEVER : usualEnd);
            producing.set(produce.get("producers").asInt());
            for (int writer = 0; writer < produce.get("producers").asInt(); writer++) {
                int own = writer;
                spawn(() -> produce(own));
            }
            int consumers = Math.min(job.at("/workload/consume/consumers").asInt(), partitions);
            for (int at = 0; at < job.at("/workload/consume/readers").asInt() * consumers; at++) {
                int first = at % consumers;
                spawn(() -> consume(first, consumers));
            }
        }

        void spawn(Work work) {
            preparing.incrementAndGet();
            var thread = new Thread(() -> {
                try {
                    work.run();
                } catch (Throwable error) {
                    fail(error.toString());
                }
            });
            threads.add(thread);
            thread.start();
        }

        synchronized void fail(String why) {
            if (failure == null) failure = why;
            started.countDown();
        }

        long now() {
            return System.nanoTime() - start;
        }

        boolean measures(long time) {
            return from <= time && time < until.get();
        }

        void endAt(long time) {
            until.accumulateAndGet(time, Math::min);
        }

        void waitUntil(long time) {
            while (failure == null && now() < time) LockSupport.parkNanos(time - now());
        }

        void waitForStart() throws InterruptedException {
            preparing.decrementAndGet();
            started.await();
            waitUntil(0);
        }

        void produce(int writer) throws InterruptedException {
            Map<String, Object> settings = Map.of(
                "bootstrap.servers", job.get("bootstrap").asText(),
                "batch.size", produce.get("batch_bytes").asInt(),
                "linger.ms", linger / 1_000_000,
                "acks", produce.get("acks").asText(),
                "enable.idempotence", produce.get("is_idempotent").asBoolean() && produce.get("acks").asInt() < 0,
                "max.in.flight.requests.per.connection", produce.get("in_flight").asInt(),
                "compression.type", job.at("/workload/records/compression").asText());
            var sent = new long[partitions];
            var bytes = new ByteArraySerializer();
            try (var producer = new KafkaProducer<>(settings, bytes, bytes)) {
                producer.partitionsFor(topic);
                waitForStart();
                send(producer, writer, sent);
            }
            synchronized (this) {
                // Any error ends the run, so what is sent is acknowledged.
                for (int partition = 0; partition < partitions; partition++) {
                    written.add(Map.of("writer", writer, "partition", partition,
                        "acknowledged", sent[partition], "sent", sent[partition]));
                }
            }
            producing.decrementAndGet();
        }

        void send(Producer<byte[], byte[]> producer, int writer, long[] sent) {
            long producers = produce.get("producers").asLong();
            // Without keys, Kafka's partitioner also stays with a partition for one batch.
            long run = produce.path("has_random_keys").asBoolean() ? 1
                : Math.max(1, produce.get("batch_bytes").asLong() / (payload.bytesMax + 32));
            for (long made = 0; failure == null; made++) {
                long due = rate == 0 ? now() : (long) ((made * producers + writer) * 1e9 / rate);
                if (due >= until.get() || sentBytes.get() >= bytesMax) return;
                if (now() >= until.get() + SECOND) {
                    countUnsent(due);
                    continue;
                }
                waitUntil(due);
                int partition = (int) Long.remainderUnsigned(mix((long) writer << 48 | made / run), partitions);
                long stream = (long) partition << 16 | writer, sequence = sent[partition]++;
                var value = payload.value(stream, sequence, due);
                int length = value.length;
                var record = new ProducerRecord<>(topic, partition, payload.key(stream, sequence), value);
                producer.send(record, (place, error) -> {
                    if (error == null) countProduced(length, due, now());
                    else fail(error.toString());
                });
                long all = sentBytes.addAndGet(length);
                if (all >= bytesMax) endAt(now());
                if (all >= bytesMin && all - length < bytesMin) endAt(Math.max(usualEnd, now()));
            }
        }

        void consume(int first, int consumers) throws InterruptedException {
            var own = new ArrayList<TopicPartition>();
            for (int index = first; index < partitions; index += consumers) own.add(new TopicPartition(topic, index));
            Map<String, Object> settings = Map.of("bootstrap.servers", job.get("bootstrap").asText());
            var bytes = new ByteArrayDeserializer();
            try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
                consumer.assign(own);
                consumer.seekToBeginning(own);
                own.forEach(consumer::position);
                waitForStart();
                for (long progress = 0; failure == null; ) {
                    var records = consumer.poll(Duration.ofMillis(100));
                    countConsumed(records, now());
                    if (ends == null || !records.isEmpty()) progress = now();
                    if (now() > progress + 60 * SECOND) fail("a consumer got no records for a minute");
                    if (ends != null && own.stream().allMatch(one -> consumer.position(one) >= ends.get(one.partition()).asLong())) return;
                }
            }
        }

        Slice slice(long time) {
            while (timeline.size() <= (time - from) / step) timeline.add(new Slice());
            return timeline.get((int) ((time - from) / step));
        }

        synchronized void countProduced(int bytes, long due, long now) {
            total.produced.add(bytes);
            if (measures(now)) {
                var slice = slice(now);
                slice.produced.add(bytes);
                slice.latency_max_ns = Math.max(slice.latency_max_ns, now - due);
            }
            if (!measures(due)) return;
            acknowledged.recordValue(now - due);
            if (rate == 0 || now - due <= STALL + linger) return;
            if (stalls.isEmpty() || stalls.get(stalls.size() - 1).until < due) {
                if (stalls.size() == STALLS_MAX) return;
                stalls.add(new Stall());
                stalls.get(stalls.size() - 1).from = due;
            }
            var last = stalls.get(stalls.size() - 1);
            last.until = now;
            last.longest = Math.max(last.longest, now - due);
        }

        synchronized void countUnsent(long due) {
            if (!measures(due)) return;
            unsent++;
            acknowledged.recordValue(now() - due);
            long readers = job.at("/workload/consume/readers").asLong();
            if (readers > 0) endToEnd.recordValueWithCount(now() - due, readers);
        }

        synchronized void countConsumed(ConsumerRecords<byte[], byte[]> records, long now) {
            for (var record : records) {
                total.consumed.add(record.value().length);
                if (measures(now)) slice(now).consumed.add(record.value().length);
                long due = ByteBuffer.wrap(record.value()).getLong(8);
                if (measures(due)) endToEnd.recordValue(now - due);
            }
        }

        synchronized Object obey(JsonNode order) {
            if (order.has("Start")) {
                start = System.nanoTime() + nanos(order.get("Start"));
                started.countDown();
            }
            if (order.has("ReadTo")) ends = order.get("ReadTo");
            if (order.asText().equals("Stop")) endAt(Math.max(now(), 0));
            boolean isOver = started.getCount() == 0 && now() >= until.get();
            return JSON.valueToTree(Map.of(
                "preparing", preparing.get(), "producing", producing.get(), "measuring", isOver ? 0 : 1,
                "running", threads.stream().filter(Thread::isAlive).count(),
                "produced", total.produced, "consumed", total.consumed));
        }

        Object finish() throws InterruptedException {
            for (var thread : threads) thread.join();
            var events = Map.of("transactions", 0, "retries", 0, "unsent", unsent,
                "connections_held", 0, "refusals", 0, "in_flight", 0);
            return Map.of("measured_ns", Math.max(until.get() - from, 0), "timeline", timeline,
                "produce", pairs(acknowledged), "end_to_end", pairs(endToEnd), "connect", List.of(),
                "events", events, "stalls", stalls, "written", written, "read", List.of(), "notes", List.of());
        }

        static List<long[]> pairs(Histogram times) {
            var pairs = new ArrayList<long[]>();
            for (var step : times.recordedValues()) {
                pairs.add(new long[] {step.getValueIteratedTo(), step.getCountAtValueIteratedTo()});
            }
            return pairs;
        }
    }
}
