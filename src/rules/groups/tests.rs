//! Events in, outcomes out.

mod admin;
mod beat;
mod classic;
mod consumer;
mod cost;
mod expiry;
mod full;
mod limits;
mod log;
mod members;
mod migration;
mod model;
mod offsets;
mod rolling;
mod share;
mod stage;
mod streams;
mod targets;
