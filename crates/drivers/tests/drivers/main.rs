//! Integration tests of the drivers against temporary PostgreSQL and MariaDB servers, SQLite files, and an in-process
//! gRPC service and participant.

#![allow(clippy::unwrap_used, reason = "in a test")]

mod certificates;
mod members;
mod mysql;
mod participant;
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
