//! The handlers of the APIs that carry records. The crate of the handlers has the others.

pub mod attributes;
pub(crate) mod fetch;
mod leaders;
pub(crate) mod produce;
pub(crate) mod share_fetch;
