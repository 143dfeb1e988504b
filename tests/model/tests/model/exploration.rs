//! Explores a model exhaustively, and checks that progress is possible from every state.

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use stateright::{Checker, Expectation, HasDiscoveries, Model};

/// Checks every property, and returns the number of states.
pub fn explore<M>(model: M, name: &str, has_ended: fn(&M, &M::State) -> bool) -> usize
where
    M: Model + Copy + Send + Sync + 'static,
    M::State: Debug + Clone + PartialEq + Hash + Send + Sync,
    M::Action: Debug + Clone + PartialEq,
{
    let began = Instant::now();
    let checker = model.checker().spawn_bfs().join();
    let states = checker.unique_state_count();
    assert_properties(&checker, name);
    assert_eq!(walk(&model, has_ended), Walk { states, stuck: 0 }, "{name}: there is no way on");
    println!("{name:<28}{states:>9} states {:>6.1} s", began.elapsed().as_secs_f64());
    states
}

/// Panics unless every property holds in every state, and every rare state was reached.
pub fn assert_properties<M>(checker: &impl Checker<M>, name: &str)
where
    M: Model<State: Debug + Clone + PartialEq, Action: Debug + Clone + PartialEq>,
{
    let discoveries = checker.discoveries();
    for property in checker.model().properties() {
        match (property.expectation, discoveries.get(property.name)) {
            (Expectation::Always, Some(path)) => panic!("{name}: not so: {}\n{path}", property.name),
            (Expectation::Sometimes, None) => panic!("{name}: never reached: {}", property.name),
            (Expectation::Always, None) | (Expectation::Sometimes, Some(_)) => {}
            (Expectation::Eventually, _) => unreachable!("no property is of that kind"),
        }
    }
}

/// Panics unless a state of the model violates the property. `mutant` names the model.
pub fn assert_violates<M>(model: M, property: &'static str, mutant: impl Debug)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + PartialEq + Hash + Send + Sync,
    M::Action: Debug + Clone + PartialEq,
{
    let checker = model.checker().finish_when(HasDiscoveries::AnyOf([property].into())).spawn_bfs().join();
    let steps = checker.discovery(property).map(|path| path.into_actions());
    println!("{mutant:?}: \"{property}\" after {steps:?}");
    assert!(steps.is_some(), "{mutant:?} is not found");
}

#[derive(Debug, PartialEq, Eq)]
pub struct Walk {
    states: usize,
    /// States from which no way leads to an end.
    pub stuck: usize,
}

/// Explores every state, and then searches backwards from the final states.
pub fn walk<M: Model<State: Hash>>(model: &M, has_ended: fn(&M, &M::State) -> bool) -> Walk {
    let mut pending: Vec<(usize, M::State)> = model.init_states().into_iter().enumerate().collect();
    let mut numbers: HashMap<u64, usize> = pending.iter().map(|(number, world)| (digest(world), *number)).collect();
    let (mut before, mut ends) = (vec![Vec::new(); pending.len()], Vec::new());
    while let Some((number, world)) = pending.pop() {
        if has_ended(model, &world) {
            ends.push(number);
        }
        for next in model.next_states(&world) {
            let found = *numbers.entry(digest(&next)).or_insert(before.len());
            if found == before.len() {
                before.push(Vec::new());
                pending.push((found, next));
            }
            before[found].push(number);
        }
    }
    let mut leads_on = vec![false; before.len()];
    while let Some(number) = ends.pop() {
        if !std::mem::replace(&mut leads_on[number], true) {
            ends.extend(&before[number]);
        }
    }
    Walk { states: before.len(), stuck: leads_on.iter().filter(|leads_on| !**leads_on).count() }
}

fn digest(world: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    world.hash(&mut hasher);
    hasher.finish()
}
