//! The simulated server's implementation of [`Peers`]: a hello of one byte, and snapshots of an in-memory store.

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use handfast_store::{Family, MemStore, Store, WriteBatch};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::checker::contents;
use super::network::{Connection, Stream};
use super::shell::Shell;
use super::{TIMEOUT, time_of};
use crate::{Channel, Link, Member, Peers};

const HELLO: u8 = 1;

/// A snapshot is given up when nothing arrives for this long.
const SNAPSHOT_STALLED_AFTER: Duration = Duration::from_secs(5);

fn link(stream: Stream) -> Link {
    Link::new(stream, SNAPSHOT_STALLED_AFTER)
}

/// Answers the hello of another member, and serves its connection.
pub(super) async fn serve(member: Member, channel: Channel, mut stream: Stream) -> io::Result<()> {
    stream.read_u8().await?;
    stream.write_u8(HELLO).await?;
    member.serve(channel, link(stream)).await
}

impl Peers for Shell {
    fn open(&self, to: u64, channel: Channel) -> BoxFuture<'_, io::Result<Link>> {
        Box::pin(async move {
            let (connection, mut stream) = Connection::new(self.id, to, channel);
            self.state().opened.push(connection);
            stream.write_u8(HELLO).await?;
            timeout(time_of(2 * TIMEOUT), stream.read_u8()).await??;
            Ok(link(stream))
        })
    }

    /// Sends each key with its value as a frame, and then an empty frame.
    fn send_store<'a>(&'a self, _to: u64, link: &'a mut Link) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let contents = contents(self.state().node.store());
            for ((family, key), value) in contents {
                let mut frame = vec![family as u8];
                frame.put_u32(key.len().try_into().unwrap());
                link.send([frame, key, value].concat().into()).await?;
            }
            let takes = self.state().snapshot_time;
            sleep(takes).await;
            link.send(Bytes::new()).await
        })
    }

    fn receive_store<'a>(&'a self, link: &'a mut Link) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let (mut store, mut batch) = (MemStore::default(), WriteBatch::default());
            loop {
                let mut frame = timeout(SNAPSHOT_STALLED_AFTER, link.receive()).await??;
                let Ok(family) = frame.try_get_u8() else { break };
                let key_length = frame.get_u32() as usize;
                batch.put(Family::ALL[usize::from(family)], frame.split_to(key_length), frame);
            }
            store.write(batch).and_then(|()| store.flush()).expect("in memory");
            self.state().received = Some(store);
            Ok(())
        })
    }
}
