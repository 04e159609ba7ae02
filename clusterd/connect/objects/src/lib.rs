//! S3 and Parquet, for COPY and backups.
//!
//! What this is: a client of S3 that finds, reads and exports objects ([`s3`]), and a reader and a
//! writer of Parquet that do no I/O ([`parquet`]). What this is not: it knows neither statements
//! nor transactions, and no format but Parquet.
//!
//! # The life of a COPY
//!
//! [`s3::Bucket::select`] turns a key or a prefix into a list of objects. The caller reads each in
//! ranges, and every range must be of the version that was listed. For Parquet, [`parquet::Reader`]
//! says which ranges it needs, and gives values as text: the caller converts them to the table's
//! types like those of any other format.
//!
//! An [`s3::Export`] uploads files whose names no other export has. They count only once the
//! manifest names them, which is written last and only if there is none.
//!
//! # Caveats
//!
//! * The wanted columns of one row group are in memory together, compressed.
//! * Checksums of Parquet pages are not verified.
//! * A process that is killed during an export leaves files without a manifest. Readers refuse or
//!   ignore them, but nobody removes them.

#![forbid(unsafe_code)]

mod error;
pub mod parquet;
pub mod s3;

pub use error::Error;
