//! The XA verbs of one thread at one server, and the XA code for each answer of the server.

use std::collections::VecDeque;
use std::ffi::c_int;
use std::time::{Duration, Instant};

use handfast_client::limits::{OUTCOME_ASKED_FOR, RECONNECT_PAUSE_MIN};
use handfast_client::{Blame, Handfast, RefusalCode, RequestError, XaBranch, Xid};
use handfast_protocol::PrepareVote;

use super::error::Error;

pub const XA_OK: c_int = 0;
const XA_RDONLY: c_int = 3;
const XA_HEURRB: c_int = 6;
const XA_HEURCOM: c_int = 7;
const XA_RBROLLBACK: c_int = 100;
const XA_RBCOMMFAIL: c_int = 101;
pub const XAER_ASYNC: c_int = -2;
const XAER_NOTA: c_int = -4;
pub const XAER_INVAL: c_int = -5;
pub const XAER_PROTO: c_int = -6;
/// Stands for every failure that leaves the branch as it was or unknown. Monitors take XAER_RMERR for a rollback.
pub const XAER_RMFAIL: c_int = -7;
const XAER_DUPID: c_int = -8;

/// The server's timeout is this much longer than the monitor's, so that the monitor's rollback comes first.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(10);

/// A thread remembers so many branches that it has ended. Another process may complete them without its knowledge.
const ENDED_MAX: usize = 256;

const ROLLED_BACK: &str = "the transaction monitor rolled the branch back";

/// How `xa_end` ends an association.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum End {
    Success,
    Suspend,
    Fail,
}

pub struct Xa {
    handfast: Handfast,
    timeout: Duration,
    associated: Option<XaBranch>,
    ended: VecDeque<(Xid, End)>,
    /// The xids that the open scan has not returned yet.
    scan: VecDeque<Xid>,
}

impl Xa {
    pub fn new(handfast: Handfast, timeout: Duration) -> Xa {
        let timeout = timeout.saturating_add(TIMEOUT_MARGIN);
        Xa { handfast, timeout, associated: None, ended: VecDeque::new(), scan: VecDeque::new() }
    }

    pub fn branch(&mut self) -> Result<&mut XaBranch, Error> {
        let text = "this client comes from xa_open and is outside of a branch; send and receive after xa_start";
        self.associated.as_mut().ok_or_else(|| Error::invalid(text))
    }

    /// Fails during an association with `xid`, or with any branch if that is `None`.
    pub fn check_free(&self, xid: Option<&Xid>) -> Result<(), Error> {
        match self.associated.as_ref().map(XaBranch::xid).filter(|own| xid.is_none_or(|xid| xid == *own)) {
            Some(own) => Err(Error::new(XAER_PROTO, format!("this thread works in branch {own}; call xa_end first"))),
            None => Ok(()),
        }
    }

    pub async fn start(&mut self, xid: &Xid, joins: bool) -> Result<c_int, Error> {
        self.check_free(None)?;
        let branch = match joins {
            true => self.handfast.join_branch(xid).await,
            false => self.handfast.start_branch(xid, self.timeout).await,
        };
        self.associated = Some(branch.map_err(xa_error)?);
        self.take_ended(xid);
        Ok(XA_OK)
    }

    pub async fn end(&mut self, xid: &Xid, how: End) -> Result<c_int, Error> {
        let Some(branch) = self.associated.take_if(|branch| branch.xid() == xid) else {
            return self.end_suspended(xid, how).await;
        };
        self.note_ended(xid, how);
        let ended = if how == End::Fail { branch.abandon(ROLLED_BACK).await } else { branch.end().await };
        ended.map(|()| XA_OK).map_err(|error| match xa_error(error) {
            // The server rolls back when it loses the connection of an association.
            error if error.result == XAER_RMFAIL => error.with_result(XA_RBCOMMFAIL),
            error => error,
        })
    }

    /// At the server, a suspended association has ended already.
    async fn end_suspended(&mut self, xid: &Xid, how: End) -> Result<c_int, Error> {
        let refused = |result| Err(Error::new(result, format!("this thread does not work in branch {xid}")));
        match self.ended.iter_mut().find(|(ended, _)| ended == xid) {
            Some((_, before @ End::Suspend)) if how != End::Suspend => *before = how,
            Some(_) => return refused(XAER_PROTO),
            None => return refused(XAER_NOTA),
        }
        if how == End::Fail {
            self.handfast.abandon_branch(xid, ROLLED_BACK).await.map_err(xa_error)?;
        }
        Ok(XA_OK)
    }

    pub async fn prepare(&mut self, xid: &Xid) -> Result<c_int, Error> {
        self.check_free(Some(xid))?;
        let vote = match self.handfast.prepare_branch(xid).await {
            Ok(vote) => vote,
            Err(error) => return Err(self.not_logged(xid, error).await),
        };
        self.take_ended(xid);
        match vote {
            PrepareVote::Commit => Ok(XA_OK),
            PrepareVote::ReadOnly => Ok(XA_RDONLY),
            PrepareVote::Rollback => Err(Error::new(XA_RBROLLBACK, format!("branch {xid} was rolled back"))),
        }
    }

    pub async fn commit_one_phase(&mut self, xid: &Xid) -> Result<c_int, Error> {
        self.check_free(Some(xid))?;
        let is_first = self.take_ended(xid);
        match self.handfast.commit_branch_one_phase(xid).await {
            Ok(()) => Ok(XA_OK),
            // The server has restarted since the end. A monitor would report XAER_NOTA as a heuristic outcome.
            Err(error) if is_first && is_unknown(&error) => Err(xa_error(error).with_result(XA_RBROLLBACK)),
            Err(error) => Err(self.not_logged(xid, error).await),
        }
    }

    /// A branch for which the server has no space is rolled back, so that the monitor gets a definite answer.
    async fn not_logged(&self, xid: &Xid, error: RequestError) -> Error {
        let has_no_space = error.code() == Some(RefusalCode::NoSpace);
        match has_no_space && self.handfast.rollback_branch(xid, Blame::None).await.is_ok() {
            true => xa_error(error).with_result(XA_RBROLLBACK),
            false => xa_error(error),
        }
    }

    pub async fn commit(&mut self, xid: &Xid) -> Result<c_int, Error> {
        self.check_free(Some(xid))?;
        phase_two(|| self.handfast.commit_branch(xid)).await
    }

    pub async fn roll_back(&mut self, xid: &Xid) -> Result<c_int, Error> {
        self.check_free(Some(xid))?;
        self.take_ended(xid);
        phase_two(|| self.handfast.abandon_branch(xid, ROLLED_BACK)).await
    }

    pub async fn forget(&self, xid: &Xid) -> Result<c_int, Error> {
        self.handfast.forget_branch(xid).await.map(|()| XA_OK).map_err(xa_error)
    }

    /// Returns up to `count` further xids of the scan.
    pub async fn recover(&mut self, count: usize, starts: bool, ends: bool) -> Result<Vec<Xid>, Error> {
        if starts {
            self.scan.clear();
            self.scan.extend(self.handfast.recover_branches().await.map_err(xa_error)?);
        }
        let found = self.scan.drain(..count.min(self.scan.len())).collect();
        if ends {
            self.scan.clear();
        }
        Ok(found)
    }

    fn note_ended(&mut self, xid: &Xid, how: End) {
        if self.ended.len() == ENDED_MAX {
            // A suspended association may still be ended, so it is the last to go.
            self.ended.remove(self.ended.iter().position(|(_, how)| *how != End::Suspend).unwrap_or(0));
        }
        self.ended.push_back((xid.clone(), how));
    }

    /// Returns whether this thread had ended the branch.
    fn take_ended(&mut self, xid: &Xid) -> bool {
        let found = self.ended.iter().rposition(|(ended, _)| ended == xid);
        found.and_then(|index| self.ended.remove(index)).is_some()
    }
}

/// Repeats a commit or a rollback while the server restarts or fails over.
async fn phase_two<F: Future<Output = Result<(), RequestError>>>(request: impl Fn() -> F) -> Result<c_int, Error> {
    let (begun, mut was_lost) = (Instant::now(), false);
    loop {
        let Err(error) = request().await else { return Ok(XA_OK) };
        if was_lost && is_unknown(&error) {
            return Ok(XA_OK);
        }
        was_lost |= error.may_have_happened();
        let error = xa_error(error);
        if error.result != XAER_RMFAIL || !error.is_retryable || begun.elapsed() >= OUTCOME_ASKED_FOR {
            return Err(error);
        }
        tokio::time::sleep(RECONNECT_PAUSE_MIN).await;
    }
}

fn is_unknown(error: &RequestError) -> bool {
    error.code() == Some(RefusalCode::TransactionNotActive)
}

fn xa_error(error: RequestError) -> Error {
    let result = match error.code() {
        Some(RefusalCode::DuplicateXid) => XAER_DUPID,
        Some(RefusalCode::Invalid) => XAER_PROTO,
        Some(RefusalCode::RolledBack) => XA_RBROLLBACK,
        Some(RefusalCode::TransactionNotActive) => XAER_NOTA,
        Some(RefusalCode::HeuristicCommit) => XA_HEURCOM,
        Some(RefusalCode::HeuristicRollback) => XA_HEURRB,
        _ => XAER_RMFAIL,
    };
    Error::from(error).with_result(result)
}
