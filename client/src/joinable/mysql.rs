//! Joins a pool of sqlx at MariaDB or MySQL.

use std::time::Instant;

use futures_util::future::BoxFuture;
use sqlx::{Executor, MySql, MySqlConnection, MySqlPool, Row, raw_sql};

use super::sqlx::{Sessions, join, run};
use super::{JoinRequest, Joinable, JoinableIsolated};
use crate::EnlistError;

/// A session's name is its id, and a name of its server.
const SESSIONS: Sessions<MySql> = Sessions {
    identify: "SELECT CAST(CONCAT_WS(' ', CONNECTION_ID(), @@hostname, @@port, @@server_id) AS CHAR)",
    read: |row| row.try_get(0),
    kill: |second, session, seen| Box::pin(kill(second, session, seen)),
};

impl JoinableIsolated for MySqlPool {}

impl Joinable for MySqlPool {
    type Connection = MySqlConnection;

    fn join<'a>(&'a self, request: JoinRequest<'a>) -> BoxFuture<'a, Result<(), EnlistError>> {
        Box::pin(join(self, request, ("mysql", "a pool for MySQL"), Some(&SESSIONS)))
    }
}

/// Another server behind the same address, or a restarted one, may have given the id to another session.
async fn kill(second: &mut MySqlConnection, session: String, seen: Instant) -> sqlx::Result<()> {
    let (age, (id, server)) = (seen.elapsed().as_secs(), session.split_once(' ').unwrap_or_default());
    let own: String = second.fetch_one(raw_sql(SESSIONS.identify)).await?.try_get(0)?;
    if own.split_once(' ').unwrap_or_default().1 != server {
        return Err(sqlx::Error::Protocol("the pool's address now leads to another server".to_owned()));
    }
    let uptime: String = second.fetch_one(raw_sql("SHOW GLOBAL STATUS LIKE 'Uptime'")).await?.try_get(1)?;
    if uptime.parse().is_ok_and(|uptime: u64| uptime >= age) {
        run::<MySql>(second, &format!("KILL {id}")).await?;
    }
    Ok(())
}
