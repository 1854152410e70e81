import io.aeron.Aeron;
import io.aeron.ExclusivePublication;
import io.aeron.Subscription;
import io.aeron.logbuffer.FragmentHandler;
import java.util.Arrays;
import java.util.Random;
import java.util.function.DoubleSupplier;
import org.agrona.collections.LongArrayList;
import org.agrona.concurrent.AgentInvoker;
import org.agrona.concurrent.UnsafeBuffer;

/**
 * Writes records of 1 KiB to a {@link Recorder}, and prints one figure: the median microseconds of a single request, or
 * the MB/s of bulk writes. Only acknowledged records count.
 *
 * <p>Arguments: the first port, a directory in shared memory, "request" or "bulk", and the seconds.
 */
public final class Writer {
    private static final int RECORD_BYTES = 1_024;
    /** As many as fill a datagram. */
    private static final int BURST_RECORDS = 60;
    /** The JVM compiles during these. */
    private static final int WARM_UPS = 2;

    private final AgentInvoker driver;
    private final AgentInvoker conductor;
    private final ExclusivePublication records;
    private final Subscription acknowledgements;
    private final UnsafeBuffer record = new UnsafeBuffer(new byte[RECORD_BYTES]);
    private final long durationNs;
    private long acknowledged;
    private final FragmentHandler onPosition = (buffer, offset, _, _) -> acknowledged = buffer.getLong(offset);

    private Writer(Transport transport, String directory, long durationNs) throws Exception {
        this.durationNs = durationNs;
        new Random().nextBytes(record.byteArray());
        driver = Transport.launchDriver(directory).sharedAgentInvoker();
        Aeron aeron = Aeron.connect(new Aeron.Context()
            .aeronDirectoryName(directory)
            .useConductorAgentInvoker(true)
            .driverAgentInvoker(driver));
        conductor = aeron.conductorAgentInvoker();
        records = aeron.addExclusivePublication(transport.records(), Transport.STREAM);
        acknowledgements = aeron.addSubscription(transport.acknowledgements(), Transport.STREAM);
        while (!records.isConnected() || !acknowledgements.isConnected()) {
            poll();
        }
    }

    private void poll() {
        int workCount = conductor.invoke() + driver.invoke() + acknowledgements.poll(onPosition, 64);
        if (workCount == 0) {
            Thread.yield();
        }
    }

    private void awaitAcknowledgement() {
        while (acknowledged < records.position()) {
            poll();
        }
    }

    private double medianRequestUs() {
        var latenciesNs = new LongArrayList();
        long end = System.nanoTime() + durationNs;
        for (long began = System.nanoTime(); began < end; began = System.nanoTime()) {
            while (records.offer(record) < 0) {
                poll();
            }
            awaitAcknowledgement();
            latenciesNs.addLong(System.nanoTime() - began);
        }
        long[] sorted = latenciesNs.toLongArray();
        Arrays.sort(sorted);
        return sorted[sorted.length / 2] / 1e3;
    }

    private double megabytesPerSecond() {
        long began = System.nanoTime();
        long count = 0;
        while (System.nanoTime() - began < durationNs) {
            long burstEnd = count + BURST_RECORDS;
            while (count < burstEnd && records.offer(record) > 0) {
                count++;
            }
            poll();
        }
        awaitAcknowledgement();
        double seconds = (System.nanoTime() - began) / 1e9;
        return count * RECORD_BYTES / 1e6 / seconds;
    }

    public static void main(String[] arguments) throws Exception {
        var transport = new Transport(Integer.parseInt(arguments[0]));
        var writer = new Writer(transport, arguments[1], Long.parseLong(arguments[3]) * 1_000_000_000);
        DoubleSupplier load = arguments[2].equals("bulk") ? writer::megabytesPerSecond : writer::medianRequestUs;
        for (int pass = 0; pass < WARM_UPS; pass++) {
            load.getAsDouble();
        }
        System.out.println(load.getAsDouble());
        System.exit(0);
    }
}
