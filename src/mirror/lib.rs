//! Copies topics from another cluster, at the same offsets.
