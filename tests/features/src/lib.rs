//! Empty: this package exists for its dependencies, which Cargo.toml explains.
