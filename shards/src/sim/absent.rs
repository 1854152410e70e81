//! Stands for the simulated world in builds without it, so that other modules need no `cfg`.
//!
//! The types have the methods of the simulated ones, and no values. [`world::current`] is always
//! `None`, so the compiler removes every simulated branch.

#![expect(
    clippy::unused_async,
    reason = "the signatures are those of the simulated world"
)]

pub(crate) mod world {
    use super::executor::SimTask;
    use crate::task::Queue;

    #[derive(Debug)]
    pub(crate) enum WorldState {}

    #[inline]
    pub(crate) fn current() -> Option<WorldState> {
        None
    }

    impl WorldState {
        pub(crate) fn monotonic_ns(&self) -> u64 {
            match *self {}
        }
        pub(crate) fn wall_ms(&self) -> i64 {
            match *self {}
        }
        pub(crate) fn draw_for_code(&self) -> u64 {
            match *self {}
        }
        pub(crate) fn time_is_used_up(&self) -> bool {
            match *self {}
        }
        pub(crate) fn spawn<T>(&self, _: Option<Queue>, _: impl Future<Output = T>) -> SimTask<T> {
            match *self {}
        }
        pub(crate) fn spawn_thread(&self, _: impl Future<Output = ()>) {
            match *self {}
        }
        pub(crate) fn halt(&self, _: &str) {
            match *self {}
        }
        pub(crate) async fn stop_requested(&self) {
            match *self {}
        }
    }
}

pub(crate) mod executor {
    use std::marker::PhantomData;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use super::world::WorldState;

    #[derive(Debug)]
    pub(crate) struct SimTask<T>(WorldState, PhantomData<fn() -> T>);

    impl<T> SimTask<T> {
        pub(crate) fn detach(self) {
            match self.0 {}
        }
        pub(crate) async fn cancel(self) -> Option<T> {
            match self.0 {}
        }
    }

    impl<T> Future for SimTask<T> {
        type Output = T;

        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<T> {
            match self.0 {}
        }
    }
}

pub(crate) mod surviving {
    use std::io;
    use std::path::Path;

    use super::world::WorldState;

    #[derive(Debug)]
    pub(crate) enum SimMemory {}

    impl SimMemory {
        pub(crate) fn with<T>(&self, _: impl FnOnce(&mut [u8]) -> T) -> T {
            match *self {}
        }
        pub(crate) fn is_linked(&self) -> bool {
            match *self {}
        }
        pub(crate) fn remove(self) {
            match self {}
        }
    }

    pub(crate) fn create(world: &WorldState, _: u64, _: &Path, _: usize) -> io::Result<SimMemory> {
        match *world {}
    }
    pub(crate) fn find(world: &WorldState, _: u64) -> Option<SimMemory> {
        match *world {}
    }
    pub(crate) fn remove_orphans(world: &WorldState) {
        match *world {}
    }
}

pub(crate) mod timer {
    use std::pin::Pin;
    use std::task::{Context, Poll};
    use std::time::Duration;

    use super::world::WorldState;

    pub(crate) struct SimTimer(WorldState);

    impl SimTimer {
        pub(crate) fn new(world: &WorldState, _: Duration) -> SimTimer {
            match *world {}
        }
    }

    impl Future for SimTimer {
        type Output = ();

        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
            match self.0 {}
        }
    }
}

pub(crate) mod disk {
    use std::io;
    use std::path::Path;

    use super::world::WorldState;
    use crate::buffer::{Buf, BufMut};
    use crate::disk::OpenOptions;

    #[derive(Debug)]
    pub(crate) enum SimFile {}

    #[derive(Debug)]
    pub(crate) enum SimLock {}

    impl SimLock {
        pub(crate) fn identity(&self) -> (u64, u64) {
            match *self {}
        }
    }

    impl SimFile {
        pub(crate) async fn open(
            world: WorldState,
            _: &Path,
            _: OpenOptions,
        ) -> io::Result<SimFile> {
            match world {}
        }
        pub(crate) async fn read(
            &self,
            _: u64,
            _: usize,
            _: BufMut,
        ) -> (io::Result<usize>, BufMut) {
            match *self {}
        }
        pub(crate) async fn write(&self, _: u64, _: Buf) -> io::Result<usize> {
            match *self {}
        }
        pub(crate) async fn datasync(&self) -> io::Result<()> {
            match *self {}
        }
        pub(crate) async fn allocate(&self, _: u64) -> io::Result<()> {
            match *self {}
        }
        pub(crate) fn len(&self) -> io::Result<u64> {
            match *self {}
        }
        pub(crate) fn set_len(&self, _: u64) -> io::Result<()> {
            match *self {}
        }
    }

    pub(crate) async fn remove_file(world: WorldState, _: &Path) -> io::Result<()> {
        match world {}
    }
    pub(crate) async fn rename(world: WorldState, _: &Path, _: &Path) -> io::Result<()> {
        match world {}
    }
    pub(crate) async fn sync_dir(world: WorldState, _: &Path) -> io::Result<()> {
        match world {}
    }
    pub(crate) fn create_dir_all(world: &WorldState, _: &Path) -> io::Result<()> {
        match *world {}
    }
    pub(crate) fn list(world: &WorldState, _: &Path) -> io::Result<Vec<String>> {
        match *world {}
    }
    pub(crate) fn exists(world: &WorldState, _: &Path) -> bool {
        match *world {}
    }
    pub(crate) fn has_late_write(world: &WorldState, _: &Path) -> bool {
        match *world {}
    }
    pub(crate) fn space(world: &WorldState, _: &Path) -> io::Result<(u64, u64)> {
        match *world {}
    }
    pub(crate) fn lock(world: &WorldState, _: &Path, _: &str) -> io::Result<Result<SimLock, u32>> {
        match *world {}
    }
}

pub(crate) mod network {
    pub(crate) mod socket {
        use std::io;
        use std::net::SocketAddr;

        use crate::buffer::{Buf, BufMut};
        use crate::sim::world::WorldState;

        #[derive(Debug)]
        pub(crate) enum SimBound {}

        #[derive(Debug)]
        pub(crate) enum SimListener {}

        #[derive(Debug, Clone)]
        pub(crate) enum SimStream {}

        #[derive(Debug)]
        pub(crate) enum SimDetached {}

        impl SimDetached {
            pub(crate) fn attach(self) -> SimStream {
                match self {}
            }
        }

        impl SimBound {
            pub(crate) fn stop_listening(&self) {
                match *self {}
            }
            pub(crate) fn take(world: &WorldState, _: SocketAddr, _: bool) -> io::Result<SimBound> {
                match *world {}
            }
            pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
                match *self {}
            }
            pub(crate) fn listen(&self) -> io::Result<SimListener> {
                match *self {}
            }
        }

        impl SimListener {
            pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
                match *self {}
            }
            pub(crate) async fn accept(&self) -> io::Result<SimStream> {
                match *self {}
            }
        }

        impl SimStream {
            pub(crate) fn detach(self) -> io::Result<SimDetached> {
                match self {}
            }
            pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
                match *self {}
            }
            pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
                match *self {}
            }
            pub(crate) async fn read(&self, _: BufMut) -> (io::Result<usize>, BufMut) {
                match *self {}
            }
            pub(crate) async fn write(&self, _: &[Buf], _: usize) -> io::Result<usize> {
                match *self {}
            }
            pub(crate) fn unacknowledged(&self) -> io::Result<usize> {
                match *self {}
            }
            pub(crate) fn shutdown(&self) {
                match *self {}
            }
        }

        pub(crate) async fn connect(world: &WorldState, _: SocketAddr) -> io::Result<SimStream> {
            match *world {}
        }
        pub(crate) fn check_free(world: &WorldState, _: SocketAddr) -> io::Result<()> {
            match *world {}
        }
    }
}
