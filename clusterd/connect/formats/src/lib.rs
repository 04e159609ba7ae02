//! Formats of messages.
