import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Java clients of perf/groups. Reads lines of "BOOTSTRAP VERB ARGUMENTS", and answers each with
 * a list of numbers. One JVM serves all runs, so that it compiles the clients only once. Any
 * failure ends the JVM.
 */
public final class Groups {
    /** Kafka's controller refuses to create 10,000 partitions at once. */
    private static final int CREATED_AT_ONCE = 5_000;

    private final String bootstrap;
    private final Admin admin;
    /** The name of the run's topic, group and transactional id. */
    private final String name = "groups-" + System.nanoTime();
    private final List<Member> members = new ArrayList<>();
    private int partitions;
    /** How many partitions the members that stay have given up. */
    private int revoked;

    private Groups(String bootstrap, Admin admin) {
        this.bootstrap = bootstrap;
        this.admin = admin;
    }

    public static void main(String[] unused) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            System.out.println(error);
            Runtime.getRuntime().halt(1);
        });
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var words = new Scanner(lines.nextLine());
            String bootstrap = words.next();
            try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
                System.out.println(new Groups(bootstrap, admin).run(words));
            }
        }
    }

    private List<Number> run(Scanner words) throws Exception {
        String verb = words.next();
        return switch (verb) {
            case "produce" -> produce(words.nextDouble(), words.next());
            case "commits" -> commits(words.nextDouble());
            case "grow" -> grow(words.next(), words.nextInt(), words.nextInt(), words.nextLong());
            case "leave" -> leave(words.nextInt(), words.nextInt(), words.nextLong());
            case "join" -> join(words.nextInt(), words.nextInt());
            default -> throw new IllegalArgumentException(verb);
        };
    }

    /** Seconds since an arbitrary start. */
    private static double now() {
        return System.nanoTime() / 1e9;
    }

    /** Creates the topic, and waits until its last partition takes records. */
    private void createTopic(int count) throws Exception {
        partitions = Math.min(count, CREATED_AT_ONCE);
        admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1))).all().get();
        while (partitions < count) {
            addPartitions(Math.min(count - partitions, CREATED_AT_ONCE));
        }
        try (var producer = producer(false, 0)) {
            producer.send(new ProducerRecord<>(name, count - 1, null, new byte[1])).get();
        }
    }

    private void addPartitions(int count) throws Exception {
        partitions += count;
        admin.createPartitions(Map.of(name, NewPartitions.increaseTo(partitions))).all().get();
    }

    private KafkaProducer<byte[], byte[]> producer(boolean transactional, int lingerMs) {
        var config = new HashMap<String, Object>(
            Map.of("bootstrap.servers", bootstrap, "linger.ms", lingerMs));
        if (lingerMs > 0) {
            config.put("batch.size", 65_536);
        }
        if (transactional) {
            config.put("transactional.id", name);
        }
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        if (transactional) {
            producer.initTransactions();
        }
        producer.partitionsFor(name);
        return producer;
    }

    private KafkaConsumer<byte[], byte[]> consumer(String group, Map<String, Object> more) {
        var config = new HashMap<>(more);
        config.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", group));
        return new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** MB/s of acknowledged 1 KiB records. Every 100 ms comes a "commit", a "flush" or "nothing". */
    private List<Number> produce(double seconds, String between) throws Exception {
        boolean transactional = between.equals("commit");
        createTopic(16);
        var bytes = new AtomicLong();
        var value = new byte[1_024];
        try (var producer = producer(transactional, 5)) {
            double start = now();
            while (now() < start + seconds) {
                if (transactional) {
                    producer.beginTransaction();
                }
                for (double end = now() + 0.1; now() < end; ) {
                    producer.send(new ProducerRecord<>(name, value),
                        (place, error) -> bytes.addAndGet(error == null ? value.length : 0));
                }
                if (transactional) {
                    producer.commitTransaction();
                } else if (between.equals("flush")) {
                    producer.flush();
                }
            }
            producer.flush();
            return List.of(bytes.get() / 1e6 / (now() - start));
        } finally {
            admin.deleteTopics(List.of(name)).all().get();
        }
    }

    /** Partitions a second that four groups commit together. */
    private List<Number> commits(double seconds) throws Exception {
        createTopic(100);
        var groups = IntStream.range(0, 4)
            .<Callable<Double>>mapToObj(group -> () -> commitsOf(name + "-" + group, seconds));
        var threads = Executors.newCachedThreadPool();
        double sum = 0;
        for (var rate : threads.invokeAll(groups.toList())) {
            sum += rate.get();
        }
        threads.shutdown();
        return List.of(sum);
    }

    private double commitsOf(String group, double seconds) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (int index = 0; index < partitions; index++) {
            offsets.put(new TopicPartition(name, index), new OffsetAndMetadata(0));
        }
        try (var consumer = consumer(group, Map.of("enable.auto.commit", false))) {
            consumer.assign(offsets.keySet());
            // The first commit finds the coordinator.
            consumer.commitSync(offsets);
            double start = now();
            long count = 0;
            while (now() < start + seconds) {
                var next = new OffsetAndMetadata(++count);
                offsets.replaceAll((partition, before) -> next);
                consumer.commitSync(offsets);
            }
            return count * partitions / (now() - start);
        }
    }

    /** Seconds until a group has settled after its topic grew, and then after a member left. */
    private List<Number> grow(String protocol, int count, int added, long restMs) throws Exception {
        createTopic(count);
        start(protocol, count, true);
        settle();
        Thread.sleep(restMs);
        double start = now();
        addPartitions(added);
        settle();
        return List.of(now() - start, oneLeaves(restMs).get(0));
    }

    private List<Number> leave(int count, int partitions, long restMs) throws Exception {
        createTopic(partitions);
        start("consumer", count, false);
        settle();
        return oneLeaves(restMs);
    }

    /** Seconds from the start of the last member until a classic group has settled. */
    private List<Number> join(int count, int partitions) throws Exception {
        createTopic(partitions);
        start("classic", count, false);
        double start = now();
        settle();
        double seconds = now() - start;
        stop();
        return List.of(seconds);
    }

    /** Seconds until the others have settled, and how many partitions they gave up. */
    private List<Number> oneLeaves(long restMs) throws Exception {
        Thread.sleep(restMs);
        double start = now();
        int before = revoked();
        members.get(0).leave();
        settle();
        List<Number> figures = List.of(now() - start, revoked() - before);
        stop();
        return figures;
    }

    private synchronized int revoked() {
        return revoked;
    }

    private void start(String protocol, int count, boolean fetches) {
        var config = new HashMap<String, Object>(
            Map.of("group.protocol", protocol, "enable.auto.commit", fetches));
        if (fetches) {
            // A classic group learns of new partitions only from the metadata of its members.
            config.put("metadata.max.age.ms", 1_000);
        }
        if (protocol.equals("classic")) {
            config.put("partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
        }
        for (int index = 0; index < count; index++) {
            members.add(new Member(consumer(name, config), fetches));
        }
        members.forEach(Member::start);
    }

    private void stop() throws InterruptedException {
        members.forEach(Member::leave);
        for (var member : members) {
            member.join();
        }
    }

    /** Waits until each partition has one owner, and shares differ by one partition at most. */
    private synchronized void settle() throws InterruptedException {
        var shares = members.stream().filter(member -> !member.leaves).map(member -> member.share).toList();
        while (true) {
            var sizes = shares.stream().mapToInt(Set::size).summaryStatistics();
            if (sizes.getSum() == partitions && sizes.getMax() - sizes.getMin() <= 1
                && shares.stream().flatMap(Set::stream).distinct().count() == partitions) {
                return;
            }
            wait();
        }
    }

    /** A consumer in its own thread. The monitor of the run guards its share. */
    private final class Member extends Thread implements ConsumerRebalanceListener {
        private final KafkaConsumer<byte[], byte[]> consumer;
        private final boolean fetches;
        private final Set<TopicPartition> share = new HashSet<>();
        private volatile boolean leaves;

        Member(KafkaConsumer<byte[], byte[]> consumer, boolean fetches) {
            this.consumer = consumer;
            this.fetches = fetches;
        }

        void leave() {
            leaves = true;
            consumer.wakeup();
        }

        @Override
        public void run() {
            try (consumer) {
                consumer.subscribe(List.of(Groups.this.name), this);
                while (!leaves) {
                    consumer.poll(Duration.ofMillis(fetches ? 50 : 200));
                }
            } catch (WakeupException left) {
                // Closing the consumer leaves the group.
            }
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
            if (!fetches) {
                consumer.pause(assigned);
            }
            synchronized (Groups.this) {
                share.addAll(assigned);
                Groups.this.notifyAll();
            }
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> taken) {
            synchronized (Groups.this) {
                share.removeAll(taken);
                revoked += leaves ? 0 : taken.size();
                Groups.this.notifyAll();
            }
        }
    }
}
