//! Deprecated aliases for names that `handfast::bench` has released.

use crate::ledger::Order;
use crate::work::Work;
use crate::{BenchError, Display, Fixture, Ledger, Load, PostgresBaseline, SqliteBaseline};

#[deprecated(note = "renamed to `Fixture`")]
pub type Ground = Fixture;

#[deprecated(note = "renamed to `PostgresBaseline`")]
pub type Rival = PostgresBaseline;

// A re-export, because the variants of an enum cannot be imported through a type alias.
#[doc(hidden)]
pub use crate::BaselineWorkload as Rivalry;

#[deprecated(note = "renamed to `SqliteBaseline`")]
pub type SqliteRival = SqliteBaseline;

impl Fixture {
    #[deprecated(note = "renamed to `prepare`")]
    pub async fn lay(&mut self, load: &Load, display: &Display) -> Result<Work, BenchError> {
        self.prepare(load, display).await
    }
}

impl Display {
    #[deprecated(note = "renamed to `show`")]
    pub fn say(&self, what: impl FnOnce() -> String) {
        self.show(what);
    }
}

impl Load {
    #[deprecated(note = "renamed to `in_flight`")]
    pub fn under_way(&self) -> usize {
        self.in_flight()
    }
}

impl Ledger {
    #[deprecated(note = "renamed to `apply`")]
    pub async fn enter(&self, transaction: &mut handfast_client::Delegated, order: &Order) -> Result<(), BenchError> {
        self.apply(transaction, order).await
    }
}
