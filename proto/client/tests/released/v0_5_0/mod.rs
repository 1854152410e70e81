mod blocking;
mod client;
#[cfg(feature = "tokio")] mod client_tokio;
mod driver;
mod messages;
mod proto;
