import io.aeron.Aeron;
import io.aeron.ExclusivePublication;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.client.AeronArchive;
import io.aeron.archive.codecs.SourceLocation;
import io.aeron.archive.status.RecordingPos;
import java.io.File;
import java.nio.ByteBuffer;
import org.agrona.concurrent.AgentInvoker;
import org.agrona.concurrent.UnsafeBuffer;
import org.agrona.concurrent.status.CountersReader;

/**
 * Records one stream in an Archive, until it is killed. The Archive acknowledges nothing by itself, so this program
 * sends the position up to which the Archive has written, or with sync level 1 has synced.
 *
 * <p>Arguments: the first port, a directory in shared memory, the directory of the Archive, and its sync level.
 */
public final class Recorder {
    private static final String LOCAL_CONTROL = "aeron:ipc?term-length=64k";

    /** Null until the writer has connected. */
    private static volatile Acknowledger acknowledger;

    private static final class Acknowledger {
        private final ExclusivePublication publication;
        private final CountersReader counters;
        private final int counterId;
        private final UnsafeBuffer message = new UnsafeBuffer(ByteBuffer.allocateDirect(Long.BYTES));
        private long acknowledged;

        Acknowledger(ExclusivePublication publication, CountersReader counters, int counterId) {
            this.publication = publication;
            this.counters = counters;
            this.counterId = counterId;
        }

        void sendNewPosition() {
            long recorded = counters.getCounterValue(counterId);
            if (recorded > acknowledged) {
                message.putLong(0, recorded);
                if (publication.offer(message) > 0) {
                    acknowledged = recorded;
                }
            }
        }
    }

    private static void poll(AgentInvoker driver, AgentInvoker archive) {
        while (true) {
            int workCount = driver.invoke() + archive.invoke();
            if (acknowledger != null) {
                acknowledger.sendNewPosition();
            }
            if (workCount == 0) {
                Thread.yield();
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        var transport = new Transport(Integer.parseInt(arguments[0]));
        String directory = arguments[1];
        int syncLevel = Integer.parseInt(arguments[3]);
        AgentInvoker driver = Transport.launchDriver(directory).sharedAgentInvoker();
        Archive archive = Archive.launch(new Archive.Context()
            .aeronDirectoryName(directory)
            .archiveDir(new File(arguments[2]))
            .threadingMode(ArchiveThreadingMode.INVOKER)
            .mediaDriverAgentInvoker(driver)
            .fileSyncLevel(syncLevel)
            .catalogFileSyncLevel(syncLevel)
            // One write, and so one sync, then covers all that has arrived.
            .fileIoMaxLength(8 << 20)
            .controlChannel(transport.archiveControl())
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0"));
        Thread.ofPlatform().start(() -> poll(driver, archive.invoker()));

        Aeron aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(directory));
        var control = new AeronArchive.Context()
            .aeron(aeron)
            .controlRequestChannel(LOCAL_CONTROL)
            .controlResponseChannel(LOCAL_CONTROL);
        AeronArchive.connect(control).startRecording(transport.records(), Transport.STREAM, SourceLocation.REMOTE);
        var publication = aeron.addExclusivePublication(transport.acknowledgements(), Transport.STREAM);
        System.out.println("The recorder is ready");

        CountersReader counters = aeron.countersReader();
        int counterId = Aeron.NULL_VALUE;
        while (counterId == Aeron.NULL_VALUE) {
            Thread.sleep(1);
            // A new Archive gives its first recording the id 0.
            counterId = RecordingPos.findCounterIdByRecording(counters, 0, archive.context().archiveId());
        }
        acknowledger = new Acknowledger(publication, counters, counterId);
    }
}
