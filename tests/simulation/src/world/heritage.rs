//! Servers end in the middle of their work, and leave their directories to another version (A19).

use handfast_checker::history::History;

use super::{Stuck, World};
use crate::bequest::Estate;
use crate::plan::{Plan, Scene, Way};
use crate::server::Server;

impl World {
    /// The logs and stores that the plan's servers leave if they end after this many steps.
    pub fn left_after(plan: &Plan, steps: u64) -> Result<Estate, Stuck> {
        let mut world = World::set_scene(plan);
        while world.steps < steps {
            world.strike_due();
            if !world.take_step()? {
                world.pass_time()?;
            }
        }
        Ok(world.servers.iter().map(|(id, server)| (id.name().to_owned(), server.bequest())).collect())
    }

    /// Starts servers on these logs and stores, and audits them like the end of a run. Their database is a new one, and decides
    /// nothing.
    pub fn found_in(estate: &Estate, way: Way) -> Result<History, Stuck> {
        let mut world = World::set_scene(&Plan::new(Scene { way, orders: 0, ..Scene::default() }));
        let (ids, now) = (world.originals(), world.now);
        world.watchers.clear();
        for id in &ids {
            world.servers.insert(*id, Server::heir(*id, &estate[id.name()], world.plan.scene.sizes));
        }
        for id in &ids {
            if let Err(failure) = world.server(*id).start(now) {
                return Err(Stuck::Broken(*id, failure.to_string()));
            }
            world.settle(*id, Ok(()))?;
        }
        world.drain();
        world.history = History::default();
        world.audit_queues();
        world.audit_transactions();
        ids.into_iter().for_each(|id| world.audit_branches(id));
        Ok(world.history)
    }
}
