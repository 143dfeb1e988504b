//! Scripted runs for single rules. Most end with all checks of a random run.

use std::time::Duration;

use handfast_directory::limits::HAND_OVER_AFTER;
use handfast_protocol::directory::DirectoryChange;
use handfast_protocol::{DeadLetterReason, DeliveryOptions, Filter, Rights, SettingsInForce};
use handfast_queue::leader::{self, SubscriptionChange, SubscriptionRequest};
use handfast_queue::limits::LEADERSHIPS_MAX;
use handfast_state_machine::{RemoteRequest, Request};

use super::Machines;
use super::maps::{Map, link, routes};
use super::servers::Server::{self, Berlin, Hub, Plant, Relay, Shop, Spare};
use crate::delivery::Violation;
use crate::delivery::checks::hold;
use crate::delivery::ends::{message, queue};

/// Too short for a repetition by time.
const AT_ONCE: Duration = Duration::from_secs(10);

impl Machines {
    fn on(map: Map) -> Result<Machines, Violation> {
        let mut world = Machines::new(0, map, false, None)?;
        world.ends.create_queue();
        Ok(world)
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), Violation> {
        let end = self.ends.now.after(time);
        self.wait_for(time, |world| hold(world.ends.now >= end, "time", String::new))
    }

    /// Waits briefly until `berlin` has exactly the first `count` messages.
    fn expect_arrived(&mut self, count: u64, rule: &'static str) -> Result<(), Violation> {
        self.wait_for(AT_ONCE, |world| {
            let arrived = world.numbers(Berlin, "shipments");
            hold(arrived.iter().copied().eq(0..count), rule, || {
                format!("of {count} messages, {arrived:?} have arrived")
            })
        })
    }

    /// Sends the next message, and waits briefly until `plant` knows that it has arrived.
    fn deliver(&mut self, rule: &'static str) -> Result<(), Violation> {
        let number = self.ends.send_with(DeliveryOptions::default());
        self.expect_arrived(number + 1, rule)?;
        self.wait_for(AT_ONCE, Machines::check_forwarded)
    }

    /// Checks which machines the last delivery has passed before its last router.
    fn expect_way(&self, way: &[Server], rule: &'static str) -> Result<(), Violation> {
        let last = self.kept.iter().rfind(|kept| kept.header.destination == Berlin.name());
        let passed = Vec::from_iter(last.iter().flat_map(|kept| &kept.header.passed).map(Server::named));
        hold(passed == way, rule, || format!("the last delivery has passed {passed:?}, and not {way:?}"))
    }

    fn envelopes_for_berlin(&self) -> usize {
        Server::ROUTERS.into_iter().map(|router| self.member(router).messages("+transit@berlin").len()).sum()
    }

    /// Sends the next message, whose envelope the router loses.
    fn send_and_lose(&mut self) -> Result<(), Violation> {
        self.losses = 1;
        self.ends.send_with(DeliveryOptions::default());
        self.wait_for(AT_ONCE, |world| hold(world.losses == 0, "A34", || "no router has the envelope".to_owned()))
    }
}

/// R4: the source and a destination without an address are in a site that has no router.
pub fn a_site_has_no_router() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Triangle)?;
    world.hide(Berlin);
    world.administer(Hub, routes(Spare, false));
    world.administer(Plant, DirectoryChange::MoveToSite(Map::Triangle.home(Berlin)));
    world.run_for(AT_ONCE)?;
    world.deliver("R4")?;
    world.finish()
}

/// R7: messages take a detour while a site link is down, wait while no way is left, and return to the cheapest way.
pub fn a_hop_is_down() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Triangle)?;
    world.deliver("R5")?;
    world.expect_way(&[Plant], "R5")?;
    world.cut(Hub, Berlin);
    world.cut(Hub, Spare);
    world.deliver("R7")?;
    world.expect_way(&[Plant, Hub], "R7")?;
    world.cut(Hub, Relay);
    world.ends.send_with(DeliveryOptions::default());
    world.run_for(AT_ONCE)?;
    world.expect_arrived(2, "R7")?;
    hold(world.envelopes_for_berlin() == 1, "R7", || "the envelope does not wait at its router".to_owned())?;
    world.repair_all();
    world.expect_arrived(3, "R7")?;
    world.run_for(AT_ONCE)?;
    world.deliver("R7")?;
    world.expect_way(&[Plant], "R7")?;
    world.finish()
}

/// R8: a router takes the messages for a neighbour that has been down for a minute. The ends never run together.
pub fn the_destination_is_down() -> Result<(), Violation> {
    let mut world = Machines::on(Map::OneSite)?;
    world.run_for(AT_ONCE)?;
    world.stop(Berlin);
    world.ends.send_with(DeliveryOptions::default());
    world.run_for(HAND_OVER_AFTER - AT_ONCE)?;
    hold(world.envelopes_for_berlin() == 0, "R8", || "a router has the message too early".to_owned())?;
    world.run_for(2 * AT_ONCE)?;
    hold(world.envelopes_for_berlin() == 1, "R8", || "no router has the message".to_owned())?;
    world.stop(Plant);
    world.restart(Berlin);
    world.expect_arrived(1, "R8")?;
    world.run_for(HAND_OVER_AFTER + AT_ONCE)?;
    world.stop(Berlin);
    world.restart(Plant);
    world.wait_for(AT_ONCE, Machines::check_forwarded)?;
    world.repair_all();
    world.finish()
}

/// R10: an envelope waits at its last router, whose link to the destination is removed. It goes back, and around.
pub fn the_way_is_removed() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Chain)?;
    world.stop(Berlin);
    world.ends.send_with(DeliveryOptions::default());
    world.run_for(AT_ONCE)?;
    world.administer(Hub, link('e', 'c', 0));
    world.restart(Berlin);
    world.expect_arrived(1, "R10")?;
    world.expect_way(&[Spare, Spare, Relay], "R10")?;
    world.finish()
}

/// R10: the only way that is left for an envelope leads back over its source, which is a router.
pub fn the_way_leads_over_the_source() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Triangle)?;
    world.administer(Hub, link('a', 'c', 1));
    world.stop(Shop);
    let messages = vec![message("reports@shop", 0)];
    world.ask(Hub, Request::Queue(leader::Request::Send { xid: None, producer: None, messages }));
    world.run_for(AT_ONCE)?;
    let waiting = world.member(Spare).messages("+transit@shop").len();
    hold(waiting == 1, "R10", || format!("{waiting} envelopes wait at spare"))?;
    world.administer(Hub, link('a', 'c', 0));
    world.restart(Shop);
    world.finish()?;
    let arrived = world.numbers(Shop, "reports");
    hold(arrived == [0], "R10", || format!("shop has {arrived:?}"))
}

/// P38: a delivery arrives while the delete of its queue and the creation of another one await their commit.
pub fn a_queue_is_replaced() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Line)?;
    world.protect_berlin();
    world.deliver("P38")?;
    let (name, settings) = (queue("shipments"), SettingsInForce::default().into());
    let delete = leader::Request::DeleteQueue { name: name.clone(), discard: false, journal: true };
    world.ask(Berlin, Request::Queue(delete));
    world.ask(Berlin, Request::Queue(leader::Request::CreateQueue { name, settings }));
    world.slow_disk = Some(Berlin);
    world.ends.send_with(DeliveryOptions::default());
    world.run_for(Duration::from_secs(1))?;
    world.slow_disk = None;
    let forwarded = world.wait_for(super::ARRIVE_WITHIN, Machines::check_forwarded);
    let entered = world.numbers(Berlin, "shipments");
    hold(entered.is_empty(), "A50", || format!("{entered:?} have entered the new queue"))?;
    forwarded?;
    let refused = world.numbers(Plant, "dead-letter");
    hold(refused == [1], "P38", || format!("{refused:?} were refused"))
}

/// P93: a gap behind the confirmed place makes the source repeat at once. One below it stops the stream.
pub fn a_gap_is_no_loss() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Line)?;
    world.deliver("P93")?;
    let earlier = world.member(Berlin).clone();
    world.send_and_lose()?;
    world.deliver("P93")?;
    world.finish()?;
    world.set_back(Berlin, &earlier);
    world.ends.send_with(DeliveryOptions::default());
    world.run_for(6 * AT_ONCE)?;
    world.expect_arrived(1, "P93")?;
    hold(world.ends.is_stopped(), "P93", || "the loss has not stopped the stream".to_owned())?;
    world.ends.adopt_if_stopped();
    world.wait_for(AT_ONCE, Machines::check_forwarded)?;
    let arrived = world.numbers(Berlin, "shipments");
    hold(arrived == [0, 3], "P93", || format!("after the adoption, berlin has {arrived:?}"))
}

/// P42: the server of a topic is restored to a time before a subscription, and a router hides its restart.
pub fn a_subscription_is_lost() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Line)?;
    let ask = |world: &mut Machines, server, request| {
        let request = world.ask(server, Request::Queue(request));
        world.complete(server, request);
        world.run_for(AT_ONCE)
    };
    let mut settings = SettingsInForce::default();
    settings.topic = true;
    ask(&mut world, Berlin, leader::Request::CreateQueue { name: queue("prices"), settings: settings.into() })?;
    world.grant_at_berlin("prices", Plant, Rights::RECEIVE_MESSAGE);
    world.create_queue(Plant, "mine");
    let earlier = world.member(Berlin).clone();
    let change = SubscriptionChange::Add(Filter::default());
    let subscription = SubscriptionRequest { topic: queue("prices@berlin"), queue: queue("mine"), change };
    ask(&mut world, Plant, leader::Request::Subscription(Box::new(subscription)))?;
    let check_interval = Duration::from_mins(5);
    world.run_for(2 * check_interval)?;
    hold(!world.ends.is_stopped(), "P42", || "a check has stopped a healthy link".to_owned())?;
    world.stop(Berlin);
    world.run_for(6 * check_interval)?;
    let stored = world.envelopes_for_berlin();
    hold(stored <= 7, "P42", || format!("{stored} checks wait at the router"))?;
    world.set_back(Berlin, &earlier);
    world.run_for(6 * AT_ONCE)?;
    hold(world.ends.is_stopped(), "P42", || "the idle subscriber has not noticed the loss".to_owned())?;
    world.ends.adopt_if_stopped();
    world.run_for(AT_ONCE)?;
    let ids = Vec::from_iter(world.member(Plant).messages("dead-letter").iter().map(|letter| letter.id));
    hold(ids.len() == 1, "P42", || "the subscription is not reported".to_owned())?;
    ask(&mut world, Plant, leader::Request::ReturnDeadLetters { ids, to: None })?;
    ask(&mut world, Berlin, leader::Request::Send { xid: None, producer: None, messages: vec![message("prices", 7)] })?;
    let copies = world.numbers(Plant, "mine");
    hold(copies == [7], "P42", || format!("after the adoption, the subscriber has {copies:?}"))?;

    // The removal of a remote ends its subscriptions without a notice.
    for is_removed in [false, true] {
        if is_removed {
            let request = world.ask(Berlin, Request::Remote(RemoteRequest::Remove { name: Plant.name() }));
            world.complete(Berlin, request);
        }
        world.run_for(check_interval + 6 * AT_ONCE)?;
        let request = world.ask(Plant, Request::Remote(RemoteRequest::List));
        while world.commit(Plant) {}
        let remotes = format!("{:?}", world.member_mut(Plant).answer(request));
        hold(remotes.contains("has other subscriptions") == is_removed, "P42", || remotes.clone())?;
    }
    Ok(())
}

/// P92, P95: a router repeats the first envelope of a stream, which has forgotten its leadership.
pub fn an_envelope_is_very_late() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Line)?;
    world.deliver("P92")?;
    let first = world.kept[0].clone();
    for _ in 0..=LEADERSHIPS_MAX {
        world.member_mut(Plant).flush();
        world.restart(Plant);
        world.deliver("P92")?;
    }
    world.inject(first);
    world.finish()
}

/// P44, P90: a message that is late at a router does not end at its source, and the destination counts that time.
pub fn a_message_is_late_at_a_router() -> Result<(), Violation> {
    let mut world = Machines::on(Map::Line)?;
    world.deliver("P44")?;
    world.stop(Berlin);
    let mut options = DeliveryOptions::default();
    options.time_to_reach_queue = Some(AT_ONCE);
    world.ends.send_with(options);
    world.run_for(2 * AT_ONCE)?;
    hold(world.numbers(Plant, "shipments@berlin") == [1], "P90", || "the message has ended at plant".to_owned())?;
    world.restart(Berlin);
    world.finish()?;
    let letters = world.member(Plant).messages("dead-letter").into_iter().filter_map(|message| message.dead_letter);
    let reasons = Vec::from_iter(letters.map(|letter| letter.reason));
    hold(reasons == [DeadLetterReason::ReachQueueTimeout], "P44", || format!("the dead letters are {reasons:?}"))
}
