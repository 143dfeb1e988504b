//! The drivers against what they drive: a private PostgreSQL and MariaDB, SQLite files, and a gRPC service in this process.

#![allow(clippy::unwrap_used, reason = "in a test")]

mod certificates;
mod mysql;
mod passwords;
mod postgres_client;
mod postgres_conformance;
mod postgres_failures;
mod postgres_findings;
mod postgres_tls;
mod service;
mod service_double;
mod sqlite;
mod sqlite_client;
mod world;
