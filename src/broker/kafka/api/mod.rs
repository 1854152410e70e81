//! The handlers of the APIs that carry records. The crate of the handlers has the others.
//!
//! Only `dispatch` calls these handlers. They are public so that the table of APIs can name them.

pub mod attributes;
pub mod fetch;
mod leaders;
pub mod produce;
pub mod share_fetch;
