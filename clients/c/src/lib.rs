//! libhandfast: the Rust client behind a C interface. `include/handfast.h` declares and documents every exported
//! function, and its rules for pointers are what the unsafe code here relies on.
//!
//! ```text
//! pointers     the arguments that come from C, and texts that go to C
//! error        result codes, and each thread's last error
//! connection   runs the asynchronous client for a blocking caller
//! client       the handle, and its transaction
//! queues       sends and receives
//! properties   the properties of a message
//! message      a received message
//! protection   keys, and verifying and decrypting a message
//! xa           the XA verbs
//! switch       `xa_switch_t`, and what each thread has opened
//! ```
//!
//! The modules name each other with `super`, because `tests/library.rs` includes this file as a module.

mod client;
mod connection;
mod error;
mod message;
mod pointers;
mod properties;
mod protection;
mod queues;
mod switch;
mod xa;
