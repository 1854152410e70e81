use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use streambus_telemetry::{Doorbell, Health, Registry, components, logs};

use super::*;

const PATIENCE: Duration = Duration::from_mins(1);

fn assert_counted(metrics: &Registry, what: &str, count: u32) {
    let line = format!("streambus_service_{what}{{service=\"test\"}} {count}");
    assert!(metrics.render().lines().any(|one| one == line), "{line}");
}

#[test]
fn a_thread_starts_again_after_a_panic_under_a_lock_and_after_an_error() {
    let metrics = Registry::new();
    let starts = Mutex::new(0);
    let (runs, running) = channel();
    let began = Instant::now();
    let thread = Service::new("test", &metrics).supervise("test", move |stop| {
        let mut starts = lock(&starts);
        *starts += 1;
        match *starts {
            1 => panic!("planned"),
            2 => return Err("planned".to_owned()),
            _ => runs.send("runs").unwrap(),
        }
        assert!(!stop.sleep(PATIENCE));
        runs.send("ends").unwrap();
        Ok(())
    });
    assert_eq!(running.recv_timeout(PATIENCE), Ok("runs"));
    assert!(began.elapsed() >= Duration::from_millis(100 + 200));
    assert_counted(&metrics, "panics_total", 1);
    assert_counted(&metrics, "restarts_total", 2);
    drop(thread.unwrap().awaited_for(PATIENCE));
    assert_eq!(running.try_recv(), Ok("ends"));
}

#[test]
fn a_task_starts_again_after_a_panic() {
    let metrics = Registry::new();
    let (runs, running) = channel();
    let mut starts = 0;
    let service = Service::new("test", &metrics);
    let executor = service.executor("test", 1).unwrap();
    executor.handle().spawn(service.keep_running(move || {
        starts += 1;
        let runs = runs.clone();
        async move {
            tokio::task::yield_now().await;
            assert!(starts > 2, "planned");
            runs.send(starts).map_err(|error| error.to_string())
        }
    }));
    assert_eq!(running.recv_timeout(PATIENCE), Ok(3));
    assert_counted(&metrics, "restarts_total", 2);
}

#[test]
fn neither_a_future_that_waits_nor_a_panic_takes_the_only_worker() {
    let executor = Service::new("test", &Registry::new())
        .executor("test", 1)
        .unwrap();
    let workers = Workers::new(TurnLimits {
        shared: 1,
        reserved: 0,
        held_max: 1,
        waiting_max: usize::MAX,
    });
    let workers = workers.of(executor.handle().clone());
    let tasks = executor.handle();
    let (stopper, stop) = stop_pair();
    let (waits, waiting) = channel();
    let start = |number| {
        let stop = stop.clone();
        let waits = waits.clone();
        tasks.spawn(workers.drive("a", async move {
            waits.send(()).unwrap();
            stop.wait().await;
            assert_ne!(number, 0, "planned");
            number
        }))
    };
    let driven = [0, 1, 2].map(start);
    for _ in &driven {
        waiting.recv_timeout(PATIENCE).unwrap();
    }
    assert_eq!(tasks.block_on(workers.run("a", || 7)), Ok(7));
    drop(stopper);
    let ended = driven.map(|task| tasks.block_on(task).unwrap());
    assert_eq!(ended, [Err(Panicked.into()), Ok(1), Ok(2)]);
}

#[test]
fn health_names_a_service_while_it_waits_for_its_restart() {
    let metrics = Registry::new();
    let health = Health::new(1);
    let reason = || components(&health, &metrics)[4].reason.clone();
    let outage = Service::new("test", &metrics).outage(&"planned", PATIENCE);
    assert!(reason().unwrap().contains(": test;"));
    assert_counted(&metrics, "parts_down", 1);
    drop(outage);
    assert_eq!(reason(), None);
}

#[test]
fn a_doorbell_wakes_a_thread_until_it_is_stopped() {
    let bell = Arc::new(Doorbell::default());
    let (wakes, woken) = channel();
    let heard = Arc::clone(&bell);
    let thread = Service::new("test", &Registry::new()).supervise("test", move |stop| {
        while stop.block_on(heard.rung()).is_some() {
            wakes.send(()).unwrap();
        }
        Ok(())
    });
    for _ in 0..100 {
        bell.ring();
        woken.recv_timeout(PATIENCE).unwrap();
    }
    drop(thread);
    assert!(woken.recv().is_err());
}

#[test]
fn only_the_threads_of_services_are_exempt_from_the_abort() {
    const IS_CHILD: &str = "STREAMBUS_TEST_ABORTS";
    const SIGABRT: i32 = 6;
    if std::env::var_os(IS_CHILD).is_none() {
        let mut child = Command::new("sh");
        child.args(["-c", "ulimit -c 0; exec \"$0\" --nocapture from_the_abort"]);
        child.arg(std::env::current_exe().unwrap());
        let ended = child.env(IS_CHILD, "1").output().unwrap();
        assert!(String::from_utf8_lossy(&ended.stdout).contains("survived 3"));
        assert_eq!(ended.status.signal(), Some(SIGABRT));
        let log = String::from_utf8_lossy(&ended.stderr);
        for kind in ["met a bug", "an internal error", "stack: "] {
            let has_stack = |line: &str| {
                line.contains(kind) && line.contains("streambus_runtime::") && line.contains(" < ")
            };
            assert!(log.lines().any(has_stack), "{kind}: {log}");
        }
        return;
    }
    streambus_shards::abort_on_panic();
    let log = logs::start("error", logs::Format::Json).unwrap();
    let service = Service::new("test", &Registry::new());
    let fail = || panic!("planned");
    assert!(service.spawn("test", fail).unwrap().join().is_err());
    let executor = service.executor("test", 1).unwrap();
    let tasks = executor.handle();
    assert!(tasks.block_on(tasks.spawn(async move { fail() })).is_err());
    assert!(tasks.block_on(tasks.spawn_blocking(fail)).is_err());
    println!("survived {}", service.panics());
    crate::log_internal_error("planned");
    log.flush();
    // A core gains nothing by calling the code of a service.
    let _ = std::thread::spawn(move || catch(fail)).join();
}
