//! Members whose data is lost, copied, cloned or restored, and the backup of a follower.

use std::fs;

use tempfile::TempDir;

use super::{Cluster, name};
use crate::harness::{Server, copy_of, free_address, handfast};

/// A copy that cannot be told from the original by its files, like the image of a whole disk.
fn image_of(member: &Server) -> TempDir {
    let directory = copy_of(&member.data());
    let identity = directory.path().join("data/identity");
    fs::remove_file(&identity).unwrap();
    fs::hard_link(member.data().join("identity"), identity).unwrap();
    directory
}

#[test]
fn p68_a_replaced_member_is_told_so_when_it_returns() {
    let mut cluster = Cluster::start().with_an_order();
    let lost = cluster.leader();
    cluster[lost].kill();
    let program = cluster.program(&name(lost), &["--replace", &name(lost)]);
    let new = Server::launch(program, tempfile::tempdir().unwrap(), &free_address(), None);
    let mut old = std::mem::replace(&mut cluster[lost], new);
    cluster.wait_for_members(&["a", "b", "c"]);
    cluster.wait_until_one_may_fail();
    cluster.compare();
    old.spawn_again();
    assert!(old.wait_for_refusal().contains("was removed from its cluster"));
}

#[test]
fn p70_a_member_that_was_set_back_stops() {
    let mut cluster = Cluster::start().with_an_order();
    let member = cluster.follower();
    cluster[member].kill();
    let image = image_of(&cluster[member]);
    cluster[member].start_again();
    cluster.run(&["send", "orders", "second"]).done();
    cluster.wait_until_one_may_fail();
    cluster.until("it has acknowledged the send", || cluster.list().iter().all(|row| row["behind"] == 0));
    cluster.compare();
    cluster[member].kill();
    let mut restored = Server::spawn(cluster[member].program.clone(), image, cluster[member].address());
    assert!(restored.wait_for_refusal().contains(&format!("--replace {}", name(member))));
    assert_eq!(cluster[cluster.leader()].bodies("orders"), ["first", "second"]);
}

#[test]
fn p71_neither_a_copy_nor_a_clone_of_a_member_takes_part() {
    let mut cluster = Cluster::start().with_an_order();
    let member = cluster.follower();
    cluster[member].kill();
    let (copy, image) = (copy_of(&cluster[member].data()), image_of(&cluster[member]));
    cluster[member].start_again();
    cluster.wait_until_one_may_fail();
    for (directory, reason) in [(copy, "is a copy of member"), (image, "one of the two is a clone")] {
        let mut second = Server::spawn(cluster[member].program.clone(), directory, &free_address());
        assert!(second.wait_for_refusal().contains(reason), "{}", second.log());
    }
    assert!(!cluster[member].has_ended());
    assert!(cluster.list().iter().any(|row| row["address"] == cluster[member].address()));
}

#[test]
#[ignore = "nightly"]
fn nightly_p83_the_backup_of_a_follower_is_a_single_server_that_others_can_join() {
    let cluster = Cluster::start().with_an_order();
    let follower = &cluster[cluster.follower()];
    cluster.run(&["send", "orders", "second"]).done();
    follower.run(&["backup", follower.path("backup").to_str().unwrap()]).done();

    let mut restored = Cluster::single(handfast);
    let program = restored[0].program.clone();
    restored[0] = Server::launch(program, copy_of(&follower.path("backup")), &free_address(), None);
    assert_eq!(restored[0].bodies("orders"), ["first", "second"]);
    restored.grow();
    restored.compare();
}
