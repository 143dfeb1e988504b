//! Limits connections that have not authenticated yet (S17). Connections from other hosts get a limited number of slots
//! for a limited time, and further ones wait. Local connections may stay open until the server runs short of file
//! descriptors.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::limits::{
    AUTHENTICATION_ROUNDS_MAX, AUTHENTICATION_TIMEOUT, SLOT_TIMEOUT, UNAUTHENTICATED_SLOTS,
    UNAUTHENTICATED_SLOTS_PER_ADDRESS,
};
use crate::mutex::lock;

#[derive(Debug, Clone)]
pub struct UnauthenticatedConnections {
    turns: Arc<Semaphore>,
    addresses: Arc<Mutex<BTreeMap<IpAddr, Address>>>,
    shortage: watch::Sender<()>,
}

#[derive(Debug)]
struct Address {
    /// The number of connections that are being served or are waiting for a slot.
    connections: u64,
    turns: Arc<Semaphore>,
    /// The number of steps that the address's connections have completed: TLS hello, handshake, authentication.
    progress: Arc<AtomicU64>,
}

impl Default for UnauthenticatedConnections {
    fn default() -> UnauthenticatedConnections {
        let turns = Arc::new(Semaphore::new(UNAUTHENTICATED_SLOTS));
        UnauthenticatedConnections { turns, addresses: Arc::default(), shortage: watch::Sender::new(()) }
    }
}

impl UnauthenticatedConnections {
    /// Registers a connection from another host. Returns `None` if its address already has `connections_max`.
    pub fn remote(&self, from: IpAddr, connections_max: u64) -> Option<UnauthenticatedConnection> {
        let from = from.to_canonical();
        let mut addresses = lock(&self.addresses);
        if addresses.get(&from).is_some_and(|address| address.connections >= connections_max) {
            return None;
        }
        let first = || Address {
            connections: 0,
            turns: Arc::new(Semaphore::new(UNAUTHENTICATED_SLOTS_PER_ADDRESS)),
            progress: Arc::default(),
        };
        let address = addresses.entry(from).or_insert_with(first);
        address.connections += 1;
        let queues = [Arc::clone(&address.turns), Arc::clone(&self.turns)];
        let counted = AddressCount { connections: self.clone(), from };
        Some(UnauthenticatedConnection::new(
            Kind::Remote { queues, progress: Arc::clone(&address.progress) },
            Some(counted),
        ))
    }

    /// Registers a connection over loopback or a Unix socket. Applications open hundreds of these before using them.
    pub fn local(&self) -> UnauthenticatedConnection {
        UnauthenticatedConnection::new(Kind::Local { shortage: self.shortage.subscribe() }, None)
    }

    /// Closes the local connections that are open now, unless they authenticate in time.
    pub fn report_shortage(&self) {
        self.shortage.send_replace(());
    }
}

/// Counts a connection towards its address until it is dropped.
#[derive(Debug)]
struct AddressCount {
    connections: UnauthenticatedConnections,
    from: IpAddr,
}

impl Drop for AddressCount {
    fn drop(&mut self) {
        let mut addresses = lock(&self.connections.addresses);
        match addresses.get_mut(&self.from) {
            Some(address) if address.connections > 1 => address.connections -= 1,
            _ => drop(addresses.remove(&self.from)),
        }
    }
}

/// A connection that counts towards the limits until it authenticates or closes.
#[derive(Debug)]
pub struct UnauthenticatedConnection {
    kind: Kind,
    /// `None` once the connection has authenticated.
    held: Mutex<Option<Slots>>,
}

#[derive(Debug)]
enum Kind {
    /// The per-address semaphore is acquired first, so that one address cannot fill the shared wait queue.
    Remote {
        queues: [Arc<Semaphore>; 2],
        progress: Arc<AtomicU64>,
    },
    Local {
        shortage: watch::Receiver<()>,
    },
}

#[derive(Debug)]
struct Slots {
    _counted: Option<AddressCount>,
    turns: Vec<OwnedSemaphorePermit>,
}

impl UnauthenticatedConnection {
    fn new(kind: Kind, counted: Option<AddressCount>) -> UnauthenticatedConnection {
        UnauthenticatedConnection { kind, held: Mutex::new(Some(Slots { _counted: counted, turns: Vec::new() })) }
    }

    /// Waits for a slot. Returns `None` on timeout.
    pub async fn await_slot(&self) -> Option<()> {
        let Kind::Remote { queues, .. } = &self.kind else { return Some(()) };
        let turn = async {
            for queue in queues {
                let turn = Arc::clone(queue).acquire_owned().await.ok()?;
                lock(&self.held).as_mut()?.turns.push(turn);
            }
            Some(())
        };
        timeout(SLOT_TIMEOUT, turn).await.ok()?
    }

    /// Gives the other connections of this address more time.
    pub fn report_progress(&self) {
        if let Kind::Remote { progress, .. } = &self.kind {
            progress.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Releases the slots, because a user has authenticated on this connection.
    pub fn mark_authenticated(&self) {
        if lock(&self.held).take().is_some() {
            self.report_progress();
        }
    }

    /// Resolves when the connection must be closed. Never resolves once it has authenticated.
    pub async fn outstays(&self) {
        let is_due = match &self.kind {
            Kind::Remote { progress, .. } => {
                for _ in 0..AUTHENTICATION_ROUNDS_MAX {
                    let before = progress.load(Ordering::Relaxed);
                    sleep(AUTHENTICATION_TIMEOUT).await;
                    if progress.load(Ordering::Relaxed) == before {
                        break;
                    }
                }
                true
            }
            Kind::Local { shortage } => {
                sleep(AUTHENTICATION_TIMEOUT).await;
                shortage.clone().changed().await.is_ok()
            }
        };
        if !is_due || lock(&self.held).is_none() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn has_turn(unauthenticated: &UnauthenticatedConnection) -> bool {
        tokio::task::unconstrained(unauthenticated.await_slot()).now_or_never().is_some()
    }

    #[tokio::test]
    async fn s17_unauthenticated_connections_are_bounded_and_further_ones_wait() {
        let (connections, most) = (UnauthenticatedConnections::default(), UNAUTHENTICATED_SLOTS_PER_ADDRESS as u64 + 1);
        let one: IpAddr = "192.0.2.1".parse().unwrap();
        let from_one: Vec<UnauthenticatedConnection> = std::iter::from_fn(|| connections.remote(one, most)).collect();
        assert_eq!(from_one.len() as u64, most);
        assert!(connections.remote("::ffff:192.0.2.1".parse().unwrap(), most).is_none(), "the same address");
        assert_eq!(
            from_one.iter().filter(|unauthenticated| has_turn(unauthenticated)).count(),
            UNAUTHENTICATED_SLOTS_PER_ADDRESS
        );
        from_one[0].mark_authenticated();
        assert!(has_turn(from_one.last().unwrap()));
        let others = (0..).map(|number: u32| IpAddr::from((0x0a00_0000 | number).to_be_bytes()));
        let others: Vec<UnauthenticatedConnection> =
            others.map_while(|from| connections.remote(from, most).filter(has_turn)).collect();
        assert_eq!(others.len(), UNAUTHENTICATED_SLOTS - UNAUTHENTICATED_SLOTS_PER_ADDRESS);
        drop((from_one, others));
        assert!(lock(&connections.addresses).is_empty());
        assert_eq!(connections.turns.available_permits(), UNAUTHENTICATED_SLOTS);
    }
}
