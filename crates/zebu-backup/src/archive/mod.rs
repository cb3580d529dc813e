//! The files of a backup, in a folder or an S3 bucket.
