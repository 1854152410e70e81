//! A leader that stays in its cluster, but does not answer a member of a share group.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use streambus_client::driver::{
    ClientConfig, Pending, Readiness, Stream, Tcp, Transport, TransportError,
};
use streambus_proto::api::ApiKey;

use super::*;

/// Loses the requests of share sessions to one port while the flag is set.
#[derive(Debug)]
struct LossyTcp(u16, Arc<AtomicBool>);

#[derive(Debug)]
struct LossyStream(Box<dyn Stream>, Arc<AtomicBool>);

impl Transport for LossyTcp {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        within: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async move {
            let mut stream = Tcp.connect(host, port, within).await?;
            if port == self.0 {
                stream = Box::new(LossyStream(stream, Arc::clone(&self.1)));
            }
            Ok(stream)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Tcp.sleep(time)
    }
}

impl Stream for LossyStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        let lost = [ApiKey::ShareFetch as i16, ApiKey::ShareAcknowledge as i16];
        let key = i16::from_be_bytes([parts[0][4], parts[0][5]]);
        let is_lost = self.1.load(Relaxed) && lost.contains(&key);
        self.0.write(if is_lost { &[] } else { parts })
    }

    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        wait: Duration,
    ) -> Pending<'a, Result<usize, TransportError>> {
        self.0.read(space, wait)
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        self.0.read_arrived(space)
    }

    fn readiness(&self) -> Readiness<'_> {
        self.0.readiness()
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.0.set_write_timeout(timeout);
    }
}

#[test]
fn it_delays_no_job_and_no_acknowledgement_of_another_leader() {
    let site = Site::new(PROGRAM);
    let node = site.start(0, &format!("{SMALL} node.cores=2"));
    let mut client = faults::connect(&node);
    let is_silent = Arc::new(AtomicBool::new(false));
    faults::create(&mut client, "t", &[&[0], &[1]], &[]);
    let first = client.router().brokers().min_by_key(|it| it.id).unwrap();
    let transport = Arc::new(LossyTcp(first.port, Arc::clone(&is_silent)));
    run(async {
        // No timeout ends the wait for the silent leader.
        let mut config = ClientConfig::default();
        config.connection.request_timeout_ms = 2_000 * PATIENCE.as_secs();
        let cluster = Cluster::connect_over(&node.core.to_string(), config, transport)
            .await
            .unwrap();
        share_from_the_start(&cluster, "g").await;
        let producer = cluster.producer(ProducerConfig::default());
        let mut jobs = cluster.jobs("g", &["t"], ShareConfig::default());
        for partition in [0, 1, 1, 1] {
            let record = OutgoingRecord::to("t").partition(partition).value("1");
            producer.send(record).await.unwrap().await.unwrap();
            let job = jobs.recv().await.unwrap();
            is_silent.store(true, Relaxed);
            job.accept();
        }
        let mut admin = cluster.client();
        let are_durable = until(async || {
            let progress = admin.export_share_progress("g").await.unwrap();
            progress["t"]
                .partitions
                .get(&1)
                .is_some_and(|it| it.start() == 3)
        });
        tokio::select! {
            ended = jobs.commit() => panic!("the first job has no receipt, yet {ended:?}"),
            () = are_durable => {}
        }
        until(async || jobs.trouble().is_some()).await;
    });
}
