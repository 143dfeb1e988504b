//! The application's own connection pools, from which [`Transaction::join`] takes a connection.

mod adapter;
#[cfg(feature = "sqlx")]
pub(crate) mod sqlx;

use futures_util::future::BoxFuture;
use handfast_protocol::ResourceName;

pub use self::adapter::DatabaseAdapter;
use crate::branch::joined::Isolation;
use crate::{EnlistError, Transaction};

/// A pool for [`Transaction::join`]: one of sqlx, or a [`DatabaseAdapter`] for another library.
#[diagnostic::on_unimplemented(
    message = "a transaction cannot join `{Self}`",
    note = "a pool of sqlx 0.9 needs the feature `sqlx-postgres`, `sqlx-mysql` or `sqlx-sqlite` of handfast-client",
    note = "for another library, implement `DatabaseAdapter`"
)]
pub trait Joinable: Sync {
    /// What the application runs its statements on.
    type Connection: 'static;

    #[doc(hidden)]
    fn join<'a>(&'a self, request: JoinRequest<'a>) -> BoxFuture<'a, Result<(), EnlistError>>;
}

/// A [`Joinable`] for [`Transaction::join_isolated`].
pub trait JoinableIsolated: Joinable {}

/// The crate does not export this type, so that only it can implement [`Joinable`].
#[derive(Debug)]
pub struct JoinRequest<'a> {
    pub(crate) tx: &'a mut Transaction,
    pub(crate) name: &'a ResourceName,
    #[cfg_attr(not(feature = "sqlx"), expect(dead_code))]
    pub(crate) isolation: Option<Isolation>,
}
