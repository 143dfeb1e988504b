//! Opens and accepts the connections between machines. TLS proves both keys, and each end then looks the other up in
//! the founder's document. Until then a caller counts as unauthenticated (S17), and its frames and its time are
//! limited.

use std::io;
use std::sync::Arc;

use axum::http::Uri;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use handfast_directory::limits::DOCUMENT_BYTES_MAX;
use handfast_directory::{Directory, Event, Frame, Handshake, Petition};
use handfast_protocol::directory::MachineName;
use handfast_protocol::{EncodedKey, ServerList};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Machines;
use super::frames::{in_time, out_of_turn, read_frame, read_handshake, say};
use super::keys::{JOIN_NAME, MachineKeys, NAME};
use crate::limits::VERDICT_WITHIN;
use crate::mutex::lock;
use crate::net::peer_tls::PeerStream;
use crate::net::unauthenticated::UnauthenticatedConnection;

/// Who has called.
enum Caller {
    Machine(MachineName),
    Applicant(Petition),
}

/// Calls all servers in these addresses side by side, and yields the results as they come. Of the members of a cluster,
/// only the leader answers a machine. `name` is the server name for TLS.
pub(super) fn call_all<'a>(
    keys: &'a MachineKeys,
    name: &'static str,
    addresses: &[String],
) -> FuturesUnordered<impl Future<Output = io::Result<(PeerStream, EncodedKey)>> + use<'a>> {
    let lists = addresses.iter().filter_map(|address| address.parse::<ServerList>().ok());
    lists.flat_map(|list| list.urls().to_vec()).map(|url| call(keys, name, url)).collect()
}

async fn call(keys: &MachineKeys, name: &'static str, url: String) -> io::Result<(PeerStream, EncodedKey)> {
    let url: Uri = url.split('#').next().unwrap_or_default().parse().map_err(io::Error::other)?;
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let address = format!("{}:{port}", url.host().unwrap_or_default());
    let failed = |cause: String| io::Error::other(format!("{address}: {cause}"));
    let stream = TcpStream::connect(&address).await.map_err(|error| failed(error.to_string()))?;
    stream.set_nodelay(true)?;
    let refused = "the server does not answer as a machine of a directory, does not lead its cluster, or a proxy \
                   ends TLS before it";
    keys.connect(name, stream).await.map_err(|error| failed(format!("{refused} ({error})")))
}

impl Machines {
    /// Calls a machine, and serves the connection.
    pub(super) async fn dial(self: Arc<Self>, machine: MachineName, key: EncodedKey, addresses: Vec<String>) {
        let (problem, is_not_listed) = match in_time(self.reach(&machine, key, &addresses)).await {
            Ok(Some(stream)) => return self.serve(stream, machine, key, true).await,
            Ok(None) => ("it has refused this machine, which is not in its directory any more".to_owned(), true),
            Err(error) => (error.to_string(), false),
        };
        if lock(&self.unreached).insert(machine.clone()) {
            tracing::warn!("machine {machine} cannot be reached: {problem}");
        }
        self.report(Event::DialFailed { machine, problem, is_not_listed }).await;
    }

    /// Returns `None` if the other machine does not list this one.
    async fn reach(
        &self,
        machine: &MachineName,
        key: EncodedKey,
        addresses: &[String],
    ) -> io::Result<Option<PeerStream>> {
        let (keys, directory) = self.identity()?;
        // Until the machine's document arrives, only the URL of the join is known, which may be a follower's.
        let name = if directory.listing(machine).is_some() { NAME } else { JOIN_NAME };
        let (mut calls, mut failure) = (call_all(&keys, name, addresses), io::Error::other("it has no valid address"));
        while let Some(called) = calls.next().await {
            failure = match called {
                Ok((mut stream, found)) if found == key => match introduce(&mut stream, &directory).await {
                    Ok(is_welcome) => return Ok(is_welcome.then_some(stream)),
                    Err(error) => error,
                },
                Ok(_) => io::Error::other("a server with another key answers at its address"),
                Err(error) => error,
            };
        }
        Err(failure)
    }

    fn identity(&self) -> io::Result<(Arc<MachineKeys>, Arc<Directory>)> {
        let directory = self.directory().filter(|directory| !directory.is_removed());
        self.keys().zip(directory).ok_or_else(|| io::Error::other("this server cannot act as a machine"))
    }

    /// Takes a connection whose TLS hello is that of a machine.
    pub(crate) fn accept(self: Arc<Self>, stream: TcpStream, slot: Arc<UnauthenticatedConnection>) {
        let Ok(stream) = stream.into_std() else { return };
        let machines = Arc::clone(&self);
        if !self.cluster.is_leader() {
            self.runtime.spawn(async move {
                if let Ok(Err(error)) = timeout(VERDICT_WITHIN, machines.relay_applicant(stream)).await {
                    tracing::debug!(%error, "a join cannot be relayed to the leader");
                }
                drop(slot);
            });
            return;
        }
        self.spawn(async move {
            if let Err(error) = machines.answer(stream, &slot).await {
                tracing::debug!(%error, "a call from another machine has failed");
            }
        });
    }

    async fn answer(&self, stream: std::net::TcpStream, slot: &UnauthenticatedConnection) -> io::Result<()> {
        let stream = TcpStream::from_std(stream)?;
        let is_local = self.may_waive_token(&stream).await;
        let (mut stream, key, caller) = in_time(self.identify(stream)).await?;
        match caller {
            Caller::Machine(machine) => {
                slot.mark_authenticated();
                self.serve(stream, machine, key, false).await;
                Ok(())
            }
            Caller::Applicant(petition) => {
                let mut inlet = self.new_link();
                self.report(self.open_petition(inlet.link, petition, is_local)).await;
                let verdict = timeout(VERDICT_WITHIN, inlet.frames.recv()).await?.ok_or_else(out_of_turn)?;
                in_time(say(&mut stream, verdict)).await?;
                in_time(stream.shutdown()).await
            }
        }
    }

    async fn identify(&self, stream: TcpStream) -> io::Result<(PeerStream, EncodedKey, Caller)> {
        let (keys, directory) = self.identity()?;
        let (mut stream, key) = keys.accept(stream).await?;
        let caller = match read_handshake(&mut stream).await? {
            Handshake::Hello { directory: id, machine, topology } if id == directory.id() => {
                let (mut directory, is_listed) =
                    (directory, |known: &Directory| known.topology().lists(&machine, &key));
                if !is_listed(&directory) && topology > directory.topology_document().header().number {
                    directory = self.learn_topology(&mut stream, &directory).await?;
                }
                if !is_listed(&directory) {
                    say(&mut stream, Frame::Handshake(Handshake::NotListed)).await?;
                    return Err(io::Error::other(format!("{machine} is not in the directory with this key")));
                }
                say(&mut stream, Frame::Handshake(Handshake::Welcome)).await?;
                Caller::Machine(machine)
            }
            Handshake::Applicant => {
                let (keys, contact) = (directory.membership().founder_keys, directory.here().clone());
                say(&mut stream, Frame::Handshake(Handshake::Founder { keys, contact })).await?;
                let Handshake::Apply(sealed) = read_handshake(&mut stream).await? else { return Err(out_of_turn()) };
                Caller::Applicant(Petition { id: 0, hops: 0, key, sealed })
            }
            _ => return Err(out_of_turn()),
        };
        Ok((stream, key, caller))
    }

    /// Lets a caller present its topology, and returns the directory once that is no older. The caller is judged by the
    /// stored topology only, so an old one admits nobody.
    async fn learn_topology(&self, stream: &mut PeerStream, known: &Directory) -> io::Result<Arc<Directory>> {
        let _permit = self.presentations.acquire().await.map_err(io::Error::other)?;
        say(stream, Frame::Handshake(Handshake::ShowTopology)).await?;
        let document = match read_frame(stream, DOCUMENT_BYTES_MAX).await? {
            Frame::Document(document) if known.membership().is_founders(&document) => document,
            _ => return Err(io::Error::other("the caller has presented no document of the founder")),
        };
        let (presented, mut directories) = (document.version(), self.core.directory());
        self.report(Event::Presented(document)).await;
        let is_behind = |directory: &Arc<Directory>| presented.is_above(&directory.topology_document().version());
        let stored = directories.wait_for(|directory| !directory.as_ref().is_some_and(is_behind)).await;
        stored.ok().and_then(|directory| directory.clone()).ok_or_else(|| io::Error::other("this server has left"))
    }

    pub(super) async fn may_waive_token(&self, caller: &TcpStream) -> bool {
        self.is_loopback_only()
            && !self.profile.awaits_users(&self.core)
            && caller.peer_addr().is_ok_and(|caller| caller.ip().to_canonical().is_loopback())
            && !self.cluster.local_accounts().is_stranger_at(caller.peer_addr(), caller.local_addr()).await
    }

    /// Whether no other host can reach this server, not even through a proxy that it knows of.
    pub(super) fn is_loopback_only(&self) -> bool {
        self.profile.listen.ip().is_loopback() && self.profile.description.url.starts_with("http://")
    }
}

/// Says who this machine is, and returns whether the other one lists it.
async fn introduce(stream: &mut PeerStream, directory: &Directory) -> io::Result<bool> {
    let (topology, machine) = (directory.topology_document(), directory.here().clone());
    let hello = Handshake::Hello { directory: directory.id(), machine, topology: topology.header().number };
    say(stream, Frame::Handshake(hello)).await?;
    let mut answer = read_handshake(stream).await?;
    if answer == Handshake::ShowTopology {
        say(stream, Frame::Document(Arc::clone(topology))).await?;
        answer = read_handshake(stream).await?;
    }
    match answer {
        Handshake::Welcome => Ok(true),
        Handshake::NotListed => Ok(false),
        _ => Err(out_of_turn()),
    }
}
