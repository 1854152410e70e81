mod blocking;
mod client;
#[cfg(feature = "tokio")] mod client_tokio;
mod driver;
mod exports;
mod messages;
mod proto;
