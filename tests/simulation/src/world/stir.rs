//! Applies the turmoil's faults to the world.

use std::time::Duration;

use handfast_checker::history::Fact;
use handfast_coordinator::{self as coordinator, CallFailed, CallId};
use handfast_protocol::Outcome;
use handfast_queue::manager::Space;
use handfast_state_machine::{Event, Request};

use super::happening::Happening;
use super::links::{Cut, Direction};
use super::turmoil::{Kind, Turmoil};
use super::{ClientId, SessionId, World};
use crate::database::Database;
use crate::limits::{AWAY, CLOCK_ERROR_MAX, FORGOTTEN, TRANSACTION_TIMEOUT};
use crate::names;
use crate::plan::{Back, Ending, Messages, Moment, Strike, Victim};
use crate::probes::Probe;
use crate::server::{Caller, ServerId};
use crate::watcher::outcome_of;

/// No call has this number, so a server ignores the answer to it.
const NOBODYS_CALL: CallId = CallId(u64::MAX);

/// The ways in which a call to a resource goes wrong. Except with `Twice`, the coordinator hears that no answer came.
#[derive(Debug, Clone, Copy)]
enum Spoiling {
    /// The call never arrives.
    Lost,
    /// The call arrives after the coordinator has stopped waiting.
    Late,
    /// The call arrives at a much later time, often after its transaction has ended.
    Overdue,
    /// The call arrives twice. The first answer counts.
    Twice,
}

impl World {
    /// Draws the faults that come before the next step, and applies them.
    pub(super) fn stir(&mut self) {
        let steps = self.steps;
        let is_lonely = self.turmoil.as_ref().is_some_and(|turmoil| turmoil.is_lonely);
        let may_strike = !is_lonely || (self.last_trouble <= self.now && self.committing_client().is_some());
        let has_ghosts = self.database.as_ref().is_some_and(Database::has_ghosts);
        let flushing = self.flushing_client();
        let Some(turmoil) = &mut self.turmoil else { return };
        if !turmoil.lasts(steps) {
            if !turmoil.has_ended {
                turmoil.has_ended = true;
                self.last_trouble = self.last_trouble.max(self.now);
                self.note(|| "      all is well".to_owned());
                self.drop_copy();
                self.set_flush(true);
                std::mem::take(&mut self.cramped).into_iter().for_each(|id| self.has_space(id, Space::Ample));
            }
            self.lift_quotas();
            return;
        }
        let due = turmoil.due();
        let unplugs = has_ghosts && turmoil.unplugs() && turmoil.falls();
        let dying = flushing.filter(|_| turmoil.dies_in_flush() && turmoil.falls());
        self.last_trouble = self.last_trouble.max(self.now);
        if unplugs {
            // The host loses power, and with it the rows of SQLite's file that were visible but not durable.
            self.probes[Probe::Unplugged] += 1;
            self.dies(Victim::Host, Ending::Nothing, ClientId(0));
        }
        if let Some(client) = dying {
            self.dies(Victim::Client, Ending::Kill, client);
        }
        self.change_some_setting();
        self.move_shipments_aside();
        self.delete_spoiled();
        self.turn_journal();
        for kind in due.into_iter().filter(|kind| may_strike || *kind != Kind::Strike) {
            self.goes_wrong(kind);
        }
    }

    fn goes_wrong(&mut self, kind: Kind) {
        match kind {
            Kind::Strike => self.strike_somebody(),
            Kind::Break => self.break_some_session(),
            Kind::SpoilCall => self.spoil_call(),
            Kind::Cancel => self.cancel_statement(),
            Kind::Cut => self.cut_some_link(),
            Kind::Depose => self.depose_somebody(),
            Kind::Rot => self.rot_somebody(),
            Kind::Cramp => self.cramp_somebody(),
            Kind::SetClock => self.set_some_clock(),
            Kind::Force if self.database.as_ref().is_some_and(|database| database.manners.may_not_flush) => {
                self.turn_flush();
            }
            Kind::Force => self.force_some_branch(),
            Kind::Purge | Kind::Copy | Kind::Jump if !self.turmoil.as_mut().is_some_and(Turmoil::falls) => {}
            Kind::Purge => self.purge_orders(),
            Kind::Copy => self.copy_coordinator(),
            Kind::Jump => {
                self.everybody_falters();
                self.advance();
            }
        }
    }

    /// The client whose process is flushing its commit in SQLite.
    fn flushing_client(&self) -> Option<ClientId> {
        let connection = self.database.as_ref().filter(|_| self.is_embedded())?.flushing()?;
        self.desks.iter().position(|desk| desk.connection == Some(connection)).map(ClientId)
    }

    /// A client with an answer of the database or a request to commit on its way.
    fn committing_client(&self) -> Option<ClientId> {
        let of = |happening: &Happening| match happening {
            Happening::Frame { session, ask: Request::Coordinator(coordinator::Request::Commit { .. }), .. } => {
                self.sessions.get(session).map(|session| session.client)
            }
            Happening::Reply { connection, .. } => {
                self.desks.iter().position(|desk| desk.connection == Some(*connection)).map(ClientId)
            }
            _ => None,
        };
        self.pending.values().find_map(of)
    }

    fn strike_somebody(&mut self) {
        let moment = Moment::Step(self.steps);
        let standalone = self.plan.scene.way.is_standalone();
        let committing = self.committing_client();
        let turmoil = self.turmoil.as_mut().expect("only turmoil strikes so");
        let (victim, messages) = (turmoil.victim(standalone), turmoil.word());
        let Some(drawn) = turmoil.ending() else { return };
        // A client has no disk, so it can only die or stand still.
        let pauses = turmoil.endings.contains(&Ending::Pause) && turmoil.generator.coin();
        let ending = match victim {
            Victim::Client | Victim::Importer if turmoil.is_lonely || pauses => Ending::Pause,
            _ => drawn,
        };
        let back = if turmoil.is_lonely || turmoil.chance(4) { Back::Late } else { Back::AtOnce };
        let drawn = ClientId(turmoil.below(self.desks.len()));
        let client = committing.filter(|_| turmoil.is_lonely).unwrap_or(drawn);
        let has_host = self.is_embedded();
        let has_database = self.database.is_some() && !has_host;
        let is_there = match victim {
            Victim::Server
            | Victim::Client
            | Victim::Session
            | Victim::Claim
            | Victim::Doubt
            | Victim::Guest
            | Victim::Manager => true,
            Victim::Coordinator => standalone,
            Victim::Importer => self.plan.scene.imported > 0,
            Victim::Database => has_database,
            Victim::Host => has_host,
        };
        let falls = self.turmoil.as_mut().is_some_and(Turmoil::falls);
        if is_there && falls {
            self.come_down(Strike { moment, victim, ending, messages, back }, client);
        }
    }

    fn dies(&mut self, victim: Victim, ending: Ending, client: ClientId) {
        let (moment, messages, back) = (Moment::Step(self.steps), Messages::Arrive, Back::AtOnce);
        self.come_down(Strike { moment, victim, ending, messages, back }, client);
    }

    fn some_server(&mut self) -> ServerId {
        let originals = self.originals();
        let at = self.turmoil.as_mut().map_or(0, |turmoil| turmoil.below(originals.len()));
        originals[at]
    }

    /// Ends a server's leadership. The server leads again at once.
    fn depose_somebody(&mut self) {
        let id = self.some_server();
        let turmoil = self.turmoil.as_mut().expect("only turmoil deposes so");
        let (late, falls) = (turmoil.chance(2), turmoil.falls());
        if falls {
            self.depose(id, late);
        }
    }

    /// Kills a server, and flips a bit of its log while it is down.
    fn rot_somebody(&mut self) {
        let id = self.some_server();
        let turmoil = self.turmoil.as_mut().expect("only turmoil rots so");
        let (draw, falls) = (turmoil.generator.next_u64(), turmoil.falls());
        if falls {
            self.rot(id, draw);
        }
    }

    /// Sets the clock of a server's machine ahead or back, by up to almost a day, or corrects it.
    fn set_some_clock(&mut self) {
        let id = self.some_server();
        let turmoil = self.turmoil.as_mut().expect("only turmoil sets clocks so");
        // The shift makes small errors as likely as large ones.
        let error = (turmoil.generator.below(CLOCK_ERROR_MAX.as_millis() as u64) >> turmoil.below(10)) as i64;
        let error = [0, error, -error][turmoil.below(3)];
        if turmoil.falls() {
            self.note(|| format!("      the clock of {id:?} is set to {error} ms ahead"));
            self.probes[Probe::ClocksSet] += 1;
            self.servers.get_mut(&id).expect("it is there").set_clock(error);
        }
    }

    /// Makes a server's space low, or ample again (P18).
    fn cramp_somebody(&mut self) {
        let id = self.some_server();
        if !self.turmoil.as_mut().is_some_and(Turmoil::falls) {
            return;
        }
        if self.cramped.remove(&id) {
            self.has_space(id, Space::Ample);
        } else {
            self.cramped.insert(id);
            self.has_space(id, Space::Low);
        }
    }

    fn has_space(&mut self, id: ServerId, space: Space) {
        self.note(|| format!("      {id:?} has {space:?} space"));
        self.step_server(id, Event::Space(space)).expect("nothing fails when space is measured");
    }

    /// The database's operator ends a prepared branch there, with a random outcome (P7).
    fn force_some_branch(&mut self) {
        let turmoil = self.turmoil.as_mut().expect("only turmoil forces so");
        let outcome = if turmoil.generator.coin() { Outcome::Committed } else { Outcome::RolledBack };
        let falls = turmoil.falls();
        let Some(database) = self.database.as_mut().filter(|_| falls) else { return };
        let Some(id) = database.end_by_hand(outcome) else { return };
        self.probes[Probe::Forced] += 1;
        let (transaction, outcome) = (id.to_string(), outcome_of(outcome));
        self.inform(names::LEDGER, Fact::Forced { transaction, outcome });
        self.collect_database();
    }

    /// The database's operator turns the flush of its commits off, or on again (P49).
    fn turn_flush(&mut self) {
        let falls = self.turmoil.as_mut().is_some_and(Turmoil::falls);
        if falls && let Some(flushes) = self.database.as_ref().map(|database| database.flushes) {
            self.set_flush(!flushes);
        }
    }

    /// Without the flush nobody can commit, so the database counts as away.
    fn set_flush(&mut self, flushes: bool) {
        let Some(database) = self.database.as_mut().filter(|database| database.flushes != flushes) else { return };
        database.set_flush(flushes);
        self.note(|| format!("      each commit is flushed: {flushes}"));
        if flushes {
            self.is_back(names::LEDGER)
        } else {
            self.goes_away(names::LEDGER)
        }
        self.collect_database();
    }

    fn cut_some_link(&mut self) {
        let links = self.links();
        let turmoil = self.turmoil.as_mut().expect("only turmoil cuts links");
        let at = turmoil.below(links.len());
        let direction = [Direction::There, Direction::Back, Direction::Both][turmoil.below(3)];
        let (breaks, seconds) = (turmoil.generator.coin(), 1 + turmoil.generator.below(AWAY.as_secs()));
        let falls = turmoil.falls();
        if let Some(link) = links.get(at).copied().filter(|_| falls) {
            self.cut(Cut { link, direction, breaks }, seconds);
        }
    }

    /// Breaks a random stream. Each end notices at its own time.
    fn break_some_session(&mut self) {
        let open: Vec<SessionId> = self.desks.iter().flat_map(|desk| desk.links.values().copied()).collect();
        let turmoil = self.turmoil.as_mut().expect("only turmoil breaks sessions");
        let messages: Messages = turmoil.word();
        let at = turmoil.below(open.len());
        let server_hears: Back = turmoil.word();
        let falls = turmoil.falls();
        if let Some(broken) = open.get(at).copied().filter(|_| falls) {
            self.note(|| format!("      {broken:?} breaks"));
            self.break_session(broken, messages, server_hears);
        }
    }

    /// Cancels the next statement while it runs, as an operator or a limit of the database would do (P6).
    fn cancel_statement(&mut self) {
        let turmoil = self.turmoil.as_mut().expect("only turmoil cancels statements");
        let falls = turmoil.falls() && self.database.is_some() && !self.is_embedded();
        let is_statement = |happening: &Happening| matches!(happening, Happening::Statement { .. });
        let found = self.pending.iter().find(|(_, happening)| is_statement(happening)).map(|(number, _)| *number);
        if let Some(number) = found.filter(|_| falls)
            && let Some(Happening::Statement { connection, statement }) = self.pending.remove(&number)
        {
            self.note(|| format!("      {statement:?} of {connection:?} is cancelled"));
            self.database_mut().cancel(connection, statement);
            self.collect_database();
        }
    }

    fn spoil_call(&mut self) {
        let calls: Vec<u64> = self
            .pending
            .iter()
            .filter(|(_, happening)| matches!(happening, Happening::Call { .. }))
            .map(|(number, _)| *number)
            .collect();
        let turmoil = self.turmoil.as_mut().expect("only turmoil spoils calls");
        let at = turmoil.below(calls.len());
        let how = [Spoiling::Lost, Spoiling::Late, Spoiling::Overdue, Spoiling::Twice][turmoil.below(4)];
        let seconds = turmoil.generator.below(FORGOTTEN.as_secs());
        let falls = turmoil.falls();
        let Some(number) = calls.get(at).filter(|_| falls) else { return };
        let Some(Happening::Call { caller, resource, ask }) = self.pending.get(number).cloned() else { return };
        self.note(|| format!("      {how:?}: {ask:?} of {caller:?}"));
        self.falters(resource.name.as_str());
        let from = names::of(&resource);
        let of_nobody = Caller { call: NOBODYS_CALL, ..caller };
        let unheard = Err(CallFailed::TimedOut { resource: resource.name.clone() });
        if !matches!(how, Spoiling::Twice) {
            self.pending.insert(*number, Happening::Called { from, caller, result: unheard });
        }
        let late = Happening::Call { caller: of_nobody, resource, ask };
        match how {
            Spoiling::Lost => {}
            Spoiling::Late | Spoiling::Twice => self.push(late),
            Spoiling::Overdue => {
                let at = self.now.after(Duration::from_secs(seconds));
                self.probes[Probe::CallsOverdue] += u64::from(seconds > TRANSACTION_TIMEOUT.as_secs());
                self.last_trouble = self.last_trouble.max(at);
                self.push_at(at, late);
            }
        }
    }
}
