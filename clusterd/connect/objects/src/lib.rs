//! Files and S3.
