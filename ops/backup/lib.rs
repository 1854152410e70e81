//! Writes a cluster to a folder or to S3, and restores it.
