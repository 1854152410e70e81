//! Sockets through the facade, in both worlds: what the simulated one says, the kernel says too.

use std::io::ErrorKind;
use std::time::Duration;

use super::*;
use crate::sim::in_both_worlds;
use crate::{sleep, spawn, timeout};

const SEEDS: std::ops::Range<u64> = 0..10;

fn anywhere() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

/// A connection: the end that connected, the end that accepted.
async fn connected() -> (Stream, Stream) {
    let listener = Listener::bind(anywhere(), false).unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = spawn(async move { listener.accept().await });
    let connected = Stream::connect(address).await.unwrap();
    (connected, accepting.await.unwrap())
}

async fn write(stream: &Stream, bytes: Vec<u8>) -> io::Result<()> {
    stream.write_all(&[Buf::from(bytes)]).await
}

/// What a read brings: how many bytes, or how it failed.
async fn read(stream: &Stream) -> Result<usize, ErrorKind> {
    let (count, _) = stream.read(BufMut::with_capacity(64 << 10)).await;
    count.map_err(|error| error.kind())
}

/// Reads to the end of the stream or its failure.
async fn read_all(stream: &Stream) -> Result<Vec<u8>, ErrorKind> {
    let mut all = Vec::new();
    loop {
        let (count, buf) = stream.read(BufMut::with_capacity(64 << 10)).await;
        match count {
            Ok(0) => return Ok(all),
            Ok(_) => all.extend_from_slice(buf.as_slice()),
            Err(error) => return Err(error.kind()),
        }
    }
}

#[test]
fn readers_wake_only_for_their_own_bytes_also_on_descriptors_that_were_used_before() {
    // Proves that no wake-up is lost or goes to a closed connection.
    in_both_worlds(SEEDS, |_| async {
        for _ in 0..3 {
            let mut ends = Vec::new();
            for _ in 0..100 {
                let (near, far) = connected().await;
                ends.push((near, spawn(async move { read_all(&far).await })));
            }
            for (byte, (near, _)) in (0..).zip(&ends) {
                write(near, vec![byte]).await.unwrap();
                near.shutdown();
            }
            for (byte, (_, reading)) in (0..).zip(ends) {
                let came = timeout(Duration::from_mins(1), reading).await;
                assert_eq!(came, Ok(Ok(vec![byte])));
            }
        }
    });
}

/// Writes until that fails.
async fn write_until_it_fails(stream: &Stream) -> ErrorKind {
    let writing = async {
        loop {
            if let Err(error) = write(stream, vec![7; 10_000]).await {
                return error.kind();
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(30), writing).await.unwrap()
}

#[test]
fn sockets_carry_many_slices_and_the_end() {
    // Proves vectored writes larger than what the connection holds, and that closing is seen.
    in_both_worlds(0..3, |_| async {
        let (reader, writer) = connected().await;
        assert_eq!(reader.peer_addr().unwrap(), writer.local_addr().unwrap());
        assert_eq!(writer.peer_addr().unwrap(), reader.local_addr().unwrap());
        let writing = spawn(async move {
            let slices: Vec<Buf> = (0..3_000_u32)
                .map(|n| Buf::from(n.to_be_bytes().repeat(500)))
                .collect();
            writer.write_all(&slices).await.unwrap();
        });
        let got = read_all(&reader).await.unwrap();
        writing.await;
        assert_eq!(got.len(), 3_000 * 2_000);
        for (n, piece) in (0..3_000_u32).zip(got.chunks(2_000)) {
            assert!(piece.chunks(4).all(|word| word == n.to_be_bytes()), "{n}");
        }
    });
}

#[test]
fn an_address_is_taken_shared_and_free_again() {
    // Proves which sockets may share an address, that a connect fails if nobody listens, and that
    // an address becomes free when its last socket closes.
    in_both_worlds(SEEDS, |_| async {
        let first = BoundAddress::take(anywhere(), true).unwrap();
        let address = first.local_addr().unwrap();
        let second = BoundAddress::take(address, true).unwrap();
        let refused = Stream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        let listener = second.listen().unwrap();
        assert_eq!(listener.local_addr().unwrap(), address);
        let busy = Listener::bind(address, false).unwrap_err();
        assert_eq!(busy.kind(), ErrorKind::AddrInUse);
        assert_eq!(
            check_free(address).unwrap_err().kind(),
            ErrorKind::AddrInUse
        );
        drop(Stream::connect(address).await.unwrap());
        drop((first, second, listener));
        check_free(address).unwrap();
        let refused = Stream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_write_to_a_closed_end_fails() {
    // Proves that bytes which nobody will read come back as an error, after the end was read.
    in_both_worlds(SEEDS, |_| async {
        let (open, closed) = connected().await;
        write(&closed, vec![1; 9]).await.unwrap();
        drop(closed);
        assert_eq!(read_all(&open).await.unwrap(), [1; 9]);
        assert_eq!(write_until_it_fails(&open).await, ErrorKind::BrokenPipe);
        assert_eq!(read(&open).await, Ok(0));
    });
}

#[test]
fn closing_with_bytes_unread_resets() {
    // Proves that closing with unread bytes gives the other end one connection reset error.
    in_both_worlds(SEEDS, |_| async {
        let (open, closed) = connected().await;
        write(&open, vec![1; 9]).await.unwrap();
        // Until the bytes have arrived.
        sleep(Duration::from_millis(100)).await;
        drop(closed);
        assert_eq!(read(&open).await, Err(ErrorKind::ConnectionReset));
        assert_eq!(read(&open).await, Ok(0));
        let broken = write(&open, vec![1]).await.unwrap_err();
        assert_eq!(broken.kind(), ErrorKind::BrokenPipe);
    });
}

#[test]
fn a_shutdown_ends_what_is_pending() {
    // Proves that a third task releases both a reading task and a writing task. Bytes written
    // earlier still arrive, followed by the end of the stream.
    in_both_worlds(SEEDS, |_| async {
        let (own, other) = connected().await;
        let reads = own.clone();
        let reading = spawn(async move { read(&reads).await });
        sleep(Duration::from_millis(10)).await;
        own.shutdown();
        assert_eq!(reading.await, Ok(0));
        let broken = write(&own, vec![1]).await.unwrap_err();
        assert_eq!(broken.kind(), ErrorKind::BrokenPipe);
        assert_eq!(read(&other).await, Ok(0));

        let (own, other) = connected().await;
        let writes = own.clone();
        let writing = spawn(async move { write_until_it_fails(&writes).await });
        // Nobody reads: it fills what the connection holds, and waits.
        sleep(Duration::from_millis(500)).await;
        own.shutdown();
        assert_eq!(writing.await, ErrorKind::BrokenPipe);
        let got = read_all(&other).await.unwrap();
        assert!(!got.is_empty() && got.iter().all(|byte| *byte == 7));
    });
}

#[test]
fn a_port_that_the_kernel_chose_is_taken() {
    // Proves that no other socket gets the port before the first one listens.
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let first = real::RealBound::take(any, false).unwrap();
    let taken = first.local_addr().unwrap();
    let second = real::RealBound::take(taken, false).unwrap_err();
    assert_eq!(second.kind(), io::ErrorKind::AddrInUse);
}

#[test]
fn a_host_is_found_by_its_name() {
    // Proves that a name is looked up, and that a name without an address is an error.
    crate::run_alone(async {
        let listener = Listener::bind(anywhere(), false).unwrap();
        let port = listener.local_addr().unwrap().port();
        let within = Duration::from_secs(10);
        let accepting = spawn(async move { listener.accept().await });
        let stream = Stream::connect_to(&format!("localhost:{port}"), within).await;
        let accepted = accepting.await.unwrap();
        let here = stream.unwrap().local_addr();
        let there = accepted.peer_addr();
        assert_eq!(here.unwrap(), there.unwrap());
        let nobody = Stream::connect_to("no-such-host.invalid:1", within).await;
        assert!(nobody.is_err());
    })
    .unwrap();
}

#[test]
fn a_detached_connection_keeps_its_bytes_and_closes_when_it_is_dropped() {
    in_both_worlds(SEEDS, |_| async {
        let (caller, accepted) = connected().await;
        let shared = accepted.clone().detach().unwrap_err();
        assert_eq!(shared.kind(), ErrorKind::ResourceBusy);
        write(&caller, vec![1]).await.unwrap();
        let moved = accepted.detach().unwrap().attach().unwrap();
        assert_eq!(read(&moved).await, Ok(1));
        let waiting = spawn(async move { (read(&moved).await, moved) });
        sleep(Duration::from_millis(1)).await;
        write(&caller, vec![2]).await.unwrap();
        let (count, moved) = waiting.await;
        assert_eq!(count, Ok(1));
        drop(moved.detach().unwrap());
        assert_eq!(read(&caller).await, Ok(0));
    });
}

#[test]
fn an_address_that_stops_listening_refuses() {
    in_both_worlds(SEEDS, |_| async {
        let bound = BoundAddress::take(anywhere(), false).unwrap();
        let address = bound.local_addr().unwrap();
        drop(bound.listen().unwrap());
        let waiting = Stream::connect(address).await.unwrap();
        bound.stop_listening();
        assert_eq!(read(&waiting).await, Err(ErrorKind::ConnectionReset));
        let refused = Stream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn writes_that_go_together_reach_their_own_readers_whatever_happens_to_the_others() {
    // More sends than one submission takes. One socket is full, one is closed, and one task ends.
    const COUNT: u8 = 140;
    let test = async {
        let has_ring = !crate::file_threads::FileThreads::are_used();
        if has_ring {
            crate::uring::Uring::current().await.unwrap();
        }
        let mut ends = Vec::new();
        for _ in 0..COUNT {
            ends.push(connected().await);
        }
        let flood = [Buf::from(vec![0; 64 << 20])];
        let _ = timeout(Duration::from_millis(50), ends[0].0.write_all(&flood)).await;
        ends[1].0.shutdown();
        let mut tasks = Vec::new();
        for (byte, (near, _)) in (0..COUNT).zip(&ends) {
            let near = near.clone();
            tasks.push(spawn(async move {
                let slices = [vec![byte; 3], Vec::new(), vec![!byte]].map(Buf::from);
                let (together, mut written) = near.write_together(&slices).await;
                while byte > 1 && !written.all(&slices) {
                    near.write(&slices, &mut written).await.unwrap();
                }
                together
            }));
        }
        crate::yield_now().await;
        drop(tasks.remove(135));
        let mut together = Vec::new();
        for task in tasks {
            together.push(task.await);
        }
        assert_eq!(together[1], 0, "a closed socket takes nothing");
        let whole = together.iter().filter(|bytes| **bytes == 4).count();
        assert_eq!(whole > 130, has_ring, "{together:?}");
        for (byte, (near, far)) in (0..COUNT).zip(ends).skip(2) {
            drop(near);
            assert_eq!(read_all(&far).await.unwrap(), [byte, byte, byte, !byte]);
        }
    };
    crate::run_alone(test).unwrap();
}

/// Sends messages as a connection sends responses. Returns what the outbox has taken of each.
async fn write_each_together(stream: Stream, messages: Vec<[Buf; 2]>) -> io::Result<Vec<usize>> {
    let mut taken = Vec::new();
    for slices in messages {
        let (together, mut written) = stream.write_together(&slices).await;
        taken.push(together);
        while !written.all(&slices) {
            stream.write(&slices, &mut written).await?;
        }
    }
    Ok(taken)
}

#[test]
fn writes_that_go_together_keep_their_order_when_they_are_cut_short_or_a_peer_has_closed() {
    const MESSAGE_BYTES: usize = 60_000;
    // No two places within 251 bytes of a stream, and no two streams, have the same byte.
    let bytes_of = |stream: usize| -> Vec<u8> {
        let byte = |at: usize| u8::try_from((at + stream) % 251).unwrap();
        (0..8 * MESSAGE_BYTES).map(byte).collect()
    };
    let test = async {
        let has_ring = !crate::file_threads::FileThreads::are_used();
        if has_ring {
            crate::uring::Uring::current().await.unwrap();
        }
        let mut ends = Vec::new();
        for _ in 0..8 {
            ends.push(connected().await);
        }
        let mut writers = Vec::new();
        let mut readers = Vec::new();
        for (number, (near, far)) in ends.into_iter().enumerate() {
            let Ends::Real(real) = &near.0 else {
                panic!("a simulated socket");
            };
            // A message does not fit, so the kernel takes only its beginning.
            real.socket().set_send_buffer_size(8 << 10).unwrap();
            let message = |bytes: &[u8]| {
                let (head, body) = bytes.split_at(7);
                [head.to_vec(), body.to_vec()].map(Buf::from)
            };
            let messages = bytes_of(number)
                .chunks(MESSAGE_BYTES)
                .map(message)
                .collect();
            writers.push(spawn(write_each_together(near, messages)));
            // The first peer closes.
            if number > 0 {
                readers.push(spawn(async move { read_all(&far).await.unwrap() }));
            }
        }
        let refused = writers.remove(0).await.unwrap_err().kind();
        assert!([ErrorKind::BrokenPipe, ErrorKind::ConnectionReset].contains(&refused));
        let mut taken = Vec::new();
        for (number, (writer, reader)) in (1..).zip(writers.into_iter().zip(readers)) {
            taken.extend(writer.await.unwrap());
            assert!(reader.await == bytes_of(number), "stream {number}");
        }
        let has_short = taken.iter().any(|it| (1..MESSAGE_BYTES).contains(it));
        assert_eq!(has_short, has_ring, "{taken:?}");
    };
    crate::run_alone(test).unwrap();
}
