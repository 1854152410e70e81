import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;

/** What the recorder and the writer share: three UDP ports on loopback, and the settings of their media drivers. */
record Transport(int firstPort) {
    static final int STREAM = 1;
    private static final int SOCKET_BYTES_MAX = 4 << 20;

    /** Loopback carries datagrams of nearly 64 KiB. */
    String records() {
        return channel(0) + "|term-length=16m|mtu=63k";
    }

    String acknowledgements() {
        return channel(1) + "|term-length=1m";
    }

    String archiveControl() {
        return channel(2);
    }

    private String channel(int index) {
        return "aeron:udp?endpoint=127.0.0.1:" + (firstPort + index);
    }

    /** The driver has no thread. Its caller polls it, so that each side needs only one CPU. */
    static MediaDriver launchDriver(String directory) throws IOException {
        int socketBytes = Math.min(SOCKET_BYTES_MAX, Math.min(kernelLimit("rmem_max"), kernelLimit("wmem_max")));
        return MediaDriver.launch(new MediaDriver.Context()
            .aeronDirectoryName(directory)
            .threadingMode(ThreadingMode.INVOKER)
            .termBufferSparseFile(false)
            .performStorageChecks(false)
            .socketRcvbufLength(socketBytes)
            .socketSndbufLength(socketBytes)
            .initialWindowLength(socketBytes));
    }

    private static int kernelLimit(String name) throws IOException {
        return Integer.parseInt(Files.readAllLines(Path.of("/proc/sys/net/core", name)).getFirst());
    }
}
