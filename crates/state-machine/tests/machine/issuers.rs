//! Issuers in a cluster that is being upgraded.

use handfast_access::{self as access, IssuerChange, IssuerSettings};
use handfast_queue::leader::RequestRefused;
use handfast_state_machine::Request;
use handfast_state_machine::limits::CLIENT_IDS_LEVEL;

use crate::world::World;

fn change(issuer: &str, change: IssuerChange) -> Request {
    Request::Access(access::Request::Issuer { name: issuer.into(), change: Box::new(change) })
}

fn set(issuer: &str, bare_client_ids: Option<bool>) -> Request {
    let settings = IssuerSettings { url: issuer.into(), audience: "a".into(), bare_client_ids, ..Default::default() };
    change(issuer, IssuerChange::Set(settings))
}

fn are_bare(world: &World, issuer: &str) -> bool {
    world.node.state().access.issuer(issuer).unwrap().has_bare_client_ids()
}

#[test]
fn s45_an_older_issuer_separates_clients_unless_it_gets_the_setting() {
    let mut world = World::at_level(CLIENT_IDS_LEVEL - 1);
    world.get(set("old", None)).unwrap();
    assert_eq!(world.get(set("old", Some(false))), Err(RequestRefused::NeedsLevel { level: CLIENT_IDS_LEVEL }.into()));

    let mut world = world.crash(0);
    world.get(set("old", None)).unwrap();
    world.get(set("new", None)).unwrap();
    assert_eq!([are_bare(&world, "old"), are_bare(&world, "new")], [false, false]);
    world.get(set("old", Some(true))).unwrap();
    world.get(set("old", None)).unwrap();
    assert!(are_bare(&world, "old"));
}
