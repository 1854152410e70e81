use std::io;

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::in_process::Channel;
use streambus_runtime::{ForeignCopies, OriginAnswer, stop_pair};
use streambus_schemas::SchemaId;
use tokio::time::{sleep, timeout};

use super::*;

#[derive(Debug)]
struct ClosedNode;

impl Entry for ClosedNode {
    fn open(&self, _: &Caller, _: &str, _: u16) -> Option<io::Result<Box<dyn Channel>>> {
        Some(Err(io::ErrorKind::ConnectionRefused.into()))
    }
}

impl SchemaOrigin for ClosedNode {
    fn copies(&self, _: &str) -> OriginAnswer<'_, ForeignCopies> {
        Box::pin(std::future::pending())
    }

    fn delay(&self, _: &TopicPartition, _: Offset) -> OriginAnswer<'_, Option<String>> {
        Box::pin(std::future::pending())
    }
}

fn started() -> Registry {
    let metrics = streambus_telemetry::Registry::new();
    Registry::start(
        &Config::default(),
        Arc::new(ClosedNode),
        Arc::new(ClosedNode),
        &metrics,
    )
    .unwrap()
}

fn fail() -> Result<()> {
    panic!("planned")
}

async fn serves(registry: &Registry, tenant: Option<&str>) -> bool {
    let service = registry.of_tenant(tenant);
    let own = Arc::clone(&service);
    let request = service.detach(async move { own.work(|_| Ok(())).await });
    timeout(PATIENCE, request).await.unwrap().is_ok()
}

#[tokio::test]
async fn a_panic_fails_its_request_or_replaces_the_registry_of_its_tenant() {
    let registry = started();
    for tenant in [None, Some("a")] {
        let first = registry.of_tenant(tenant);
        let other = registry.of_tenant(Some("b"));
        assert_eq!(first.work(|_| fail()).await.unwrap_err().code, Code::Store);
        assert!(serves(&registry, tenant).await);

        let deletions = registry.deletions();
        let waiting = first.detach(std::future::pending::<Result<()>>());
        assert!(first.detach(async { fail() }).await.is_err() && waiting.await.is_err());
        let restart = async {
            while !serves(&registry, tenant).await {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, restart).await.unwrap();
        assert!(!Arc::ptr_eq(&first, &registry.of_tenant(tenant)));
        assert!(registry.deletions() > deletions && other.fuse.check().is_ok());
    }
}

#[tokio::test]
async fn a_tenant_with_slow_work_and_a_full_queue_holds_up_no_other() {
    let registry = started();
    let (_stopper, stop) = stop_pair();
    for _ in 0..100 {
        let service = registry.of_tenant(Some("a"));
        let stop = stop.clone();
        tokio::spawn(async move { service.work(move |_| Ok(stop.sleep(Duration::MAX))).await });
    }
    tokio::task::yield_now().await;
    let context = streambus_proto::tenant::joined("a", ".");
    let find = || registry.find(&context, SchemaId::Number(1), true);
    let _waiting: Vec<_> = (0..WAITING_MAX).map(|_| find()).collect();
    assert!(
        find()
            .await
            .is_err_and(|why| why.reason.contains("Too many"))
    );
    assert!(serves(&registry, None).await && serves(&registry, Some("b")).await);
}
