//! Exports traces, and serves profiles and slow requests.
