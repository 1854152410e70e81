//! Serves the web console.
