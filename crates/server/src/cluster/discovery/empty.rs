//! The side of a server without data: it asks the others until it can join a cluster or found one.

use std::io;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use handfast_wire::v1;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::handshake::{Admission, Greeting};
use super::rules::{Decision, Found, decide};
use super::settings::Discovery;
use crate::cluster::join::{fetch_authority, join_request, store_membership};
use crate::cluster::key::MemberKey;
use crate::cluster::transport::{read_frame, write_frame};
use crate::cluster::{Cluster, ClusterError, MemberAddress, Profile};
use crate::limits::{AUTHENTICATION_TIMEOUT, DISCOVERY_RETRY_AFTER, JOIN_ANSWERED_WITHIN, JOIN_LOGGED_EVERY};
use crate::net::peer_tls::PeerStream;
use crate::storage::data_directory::{DataDirectory, DirectoryError, LockedDirectory};

/// Makes an empty directory that of a member or of the founder, however long that takes. `profile` describes this
/// server; its number and the cluster's identity are not known yet.
pub async fn find_cluster(
    directory: LockedDirectory,
    discovery: &Discovery,
    mut profile: Profile,
) -> Result<DataDirectory, ClusterError> {
    let (mut before, mut logged) = (Vec::new(), Instant::now());
    discovery.renew_emptiness()?;
    loop {
        let mut answers = join_all(discovery.others().map(|address| ask(discovery, &profile, address))).await;
        let now: Vec<Found> = answers.iter().map(|answer| answer.found).collect();
        let summary = match decide(discovery.is_first(), &before, &now) {
            Decision::Found => {
                tracing::info!("all listed servers are empty: founding the cluster");
                return Ok(directory.found_cluster(profile.role)?);
            }
            Decision::Join => {
                discovery.emptiness.store(0, Ordering::SeqCst);
                profile.description.fingerprint = MemberKey::create(directory.path())?.fingerprint;
                if let Some(joined) = join_any(&directory, &profile, &mut answers).await? {
                    return store_membership(directory, "", profile, &joined);
                }
                discovery.renew_emptiness()?;
                "waiting for the leader to admit this server. Only if there is none, and the quorum is lost for good, see \
                 `member recover`"
            }
            Decision::Conflict => "the listed servers belong to different clusters; erase those that are not meant",
            Decision::Wait => "waiting until a listed server has data, or all are running and the first can found",
        };
        if logged.elapsed() >= JOIN_LOGGED_EVERY {
            warn(summary, &answers);
            logged = Instant::now();
        }
        drop(answers);
        before = now;
        sleep(DISCOVERY_RETRY_AFTER).await;
    }
}

impl Cluster {
    /// Logs why the cluster serves no client, for as long as that lasts.
    pub async fn explain_forming(&self) {
        const SUMMARY: &str = "serving no client until all listed servers have joined this one, which only empty \
                               servers do. If this one has started from a backup, and others have data that you \
                               need, erase this one instead of them";
        let Some(discovery) = &self.profile.discovery else { return };
        loop {
            sleep(JOIN_LOGGED_EVERY).await;
            if !discovery.is_forming() {
                return;
            }
            let mut answers = join_all(discovery.others().map(|address| ask(discovery, &self.profile, address))).await;
            let own = Found::Cluster(self.profile.manager_id.as_u128(), self.profile.incarnation.0);
            for answer in answers.iter_mut().filter(|answer| answer.found == own) {
                "it has joined".clone_into(&mut answer.text);
            }
            warn(SUMMARY, &answers);
        }
    }
}

fn warn(summary: &str, answers: &[Answer<'_>]) {
    let each = answers.iter().map(|answer| format!("{}: {}", answer.address, answer.text));
    tracing::warn!("{summary} ({})", each.collect::<Vec<_>>().join("; "));
}

struct Answer<'a> {
    address: &'a MemberAddress,
    found: Found,
    /// For the log.
    text: String,
    /// The connection to a server that has data.
    stream: Option<PeerStream>,
}

async fn ask<'a>(discovery: &Discovery, profile: &Profile, address: &'a MemberAddress) -> Answer<'a> {
    let answer = |found, text: &str| Answer { address, found, text: text.to_owned(), stream: None };
    let (stream, greeting) = match timeout(AUTHENTICATION_TIMEOUT, discovery.greeter.ask(profile.listen, address)).await
    {
        Ok(Ok(answered)) => answered,
        Ok(Err(error)) => return answer(Found::Unknown, &error.to_string()),
        Err(_) => return answer(Found::Unknown, "it does not answer"),
    };
    match Uuid::from_slice(&greeting.manager_id) {
        Ok(id) => {
            let found = Found::Cluster(id.as_u128(), greeting.incarnation);
            Answer {
                stream: Some(stream),
                ..answer(found, &format!("it has the data of {id}, incarnation {}", greeting.incarnation))
            }
        }
        Err(_) if greeting.list != discovery.list.to_string() => {
            answer(Found::Unknown, &format!("it has another list, {}", greeting.list))
        }
        Err(_) if greeting.emptiness == 0 => answer(Found::Unknown, "it is joining"),
        Err(_) => answer(Found::Empty(greeting.emptiness), "it is empty"),
    }
}

/// Asks each server that has data, because only the leader admits. The refusals replace the texts of the answers.
async fn join_any(
    directory: &LockedDirectory,
    profile: &Profile,
    answers: &mut [Answer<'_>],
) -> Result<Option<v1::Joined>, ClusterError> {
    for answer in answers {
        let Some(stream) = &mut answer.stream else { continue };
        let admitted = async {
            write_frame(stream, &join_request(profile)).await?;
            let Admission { joined, refusal } = read_frame(stream).await?;
            joined.ok_or_else(|| io::Error::other(refusal))
        };
        answer.text = match timeout(JOIN_ANSWERED_WITHIN, admitted).await {
            Ok(Ok(joined)) => match fetch_authority(directory.path(), profile, &joined).await? {
                Ok(()) => return Ok(Some(joined)),
                Err(error) => format!("cannot connect to the leader's member address: {error}"),
            },
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it does not answer the join".to_owned(),
        };
    }
    Ok(None)
}

impl Discovery {
    fn renew_emptiness(&self) -> Result<(), DirectoryError> {
        self.emptiness.store(getrandom::u64().map_err(DirectoryError::Random)? | 1, Ordering::SeqCst);
        Ok(())
    }

    pub(super) fn greeting(&self) -> Greeting {
        Greeting { list: self.list.to_string(), address: self.own.to_string(), ..Greeting::default() }
    }

    /// Tells another listed server whether this one is empty.
    pub(crate) async fn answer_without_data(&self, stream: TcpStream) -> io::Result<()> {
        let greeting = || Greeting { emptiness: self.emptiness.load(Ordering::SeqCst), ..self.greeting() };
        self.greeter.accept(stream, greeting).await.map(drop)
    }
}
