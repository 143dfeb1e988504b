//! The library as the tests use it, built together with the other tests of the workspace.

#[path = "../src/lib.rs"]
mod library;
