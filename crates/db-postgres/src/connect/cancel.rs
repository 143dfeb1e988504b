//! Cancels a connection's running statement, which takes a second connection to the same server.

use std::error::Error;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio_postgres::{Client, Config, NoTls};

use super::handshake::Handshake;
use super::{OwnSocket, connector};

/// The parts of [`super::Connected`] that a cancellation needs. The default is for an application's own connection.
#[derive(Debug, Default)]
pub struct Canceller {
    pub tls: Option<Arc<ClientConfig>>,
    pub socket: Option<OwnSocket>,
}

impl Canceller {
    pub async fn cancel(&self, client: &Client) -> Result<(), Box<dyn Error + Send + Sync>> {
        let token = client.cancel_token();
        // The driver knows the server's address only if it has opened the socket.
        let Some(OwnSocket { endpoint, host, .. }) = &self.socket else {
            return Ok(match &self.tls {
                Some(tls) => token.cancel_query(connector(tls)).await,
                None => token.cancel_query(NoTls).await,
            }?);
        };
        let stream = endpoint.open(&Config::new()).await?;
        Ok(match &self.tls {
            Some(tls) => token.cancel_query_raw(stream, Handshake::new(Arc::clone(tls), host.clone(), false)).await,
            None => token.cancel_query_raw(stream, NoTls).await,
        }?)
    }
}
