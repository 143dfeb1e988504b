//! The wire protocol: sessions, gRPC services, and conversions to and from the state machine.

pub mod convert;
pub mod grpc_tools;
pub mod remote_address;
pub mod resource_manager;
pub mod responses;
pub mod session;
pub mod unary;
pub mod upgrade;
