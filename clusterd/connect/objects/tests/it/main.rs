//! Parquet against files of pyarrow (`fixtures.py`), and S3 against servers that misbehave.
//! `tests/servers/node` has both with a real server.

#![allow(
    clippy::disallowed_methods,
    reason = "tests have deadlines of their own"
)]

mod parquet;
mod s3;
