//! Clusters from one configuration: `--cluster`, `--definitions` and the probes.

use std::fs;

use tempfile::TempDir;

use super::{Cluster, ELECTION_TIMEOUT};
use crate::harness::{Program, Run, Server, free_address, handfast, try_http_get, until};

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// The settings that all servers share.
struct Configuration {
    files: TempDir,
    addresses: Vec<String>,
}

impl Configuration {
    fn new(definitions: &str) -> Configuration {
        let new =
            Configuration { files: tempfile::tempdir().unwrap(), addresses: (0..3).map(|_| free_address()).collect() };
        new.write("secret", SECRET);
        new.write("definitions.toml", definitions);
        new
    }

    fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    fn path(&self, name: &str) -> String {
        self.files.path().join(name).display().to_string()
    }

    fn spawn(&self, member: usize) -> Server {
        self.spawn_on(member, tempfile::tempdir().unwrap())
    }

    fn spawn_on(&self, member: usize, directory: TempDir) -> Server {
        let mut program = Program::with(&["--election-timeout", ELECTION_TIMEOUT]);
        program.variables = vec![
            ("HANDFAST_CLUSTER".to_owned(), self.addresses.join(",")),
            ("HANDFAST_CLUSTER_SECRET_FILE".to_owned(), self.path("secret")),
            ("HANDFAST_DEFINITIONS".to_owned(), self.path("definitions.toml")),
        ];
        let server = Server::spawn(program, directory, &self.addresses[member]);
        until("the server runs", || status(&server, "/health/live") == "200");
        server
    }
}

fn status(server: &Server, path: &str) -> String {
    try_http_get(server.address(), path).unwrap_or_default().split(' ').nth(1).unwrap_or_default().to_owned()
}

fn formed(members: Vec<Server>) -> Cluster {
    let cluster = Cluster { members, ..Cluster::empty(handfast, ELECTION_TIMEOUT) };
    cluster.wait_until_one_may_fail();
    cluster
}

fn erase(server: &mut Server) {
    server.kill();
    fs::remove_dir_all(server.data()).unwrap();
}

fn wait_for_log(server: &Server, text: &str) {
    until(&format!("the log has {text:?}"), || server.log().contains(text));
}

#[test]
#[ignore = "nightly"]
fn nightly_p140_p142_a_cluster_forms_and_replaces_an_erased_member_but_waits_after_two() {
    let configuration = Configuration::new("[queues.orders]\n[queues.old]\n");
    let first = configuration.spawn(0);
    // A secret differs in its content, and not in the line end that an editor adds.
    configuration.write("secret", &format!("{SECRET}\r\n"));
    let second = configuration.spawn(1);
    configuration.write("secret", &SECRET.replace('0', "1"));
    let mut third = configuration.spawn(2);
    wait_for_log(&first, "different cluster secrets");
    assert!(!first.data().join("identity").exists());
    assert!(first.run(&["health"]).refused(1).contains("waiting to join"));
    first.run(&["health", "--live"]).done();
    configuration.write("secret", SECRET);
    third.kill();
    third.spawn_again();
    let mut cluster = formed(vec![first, second, third]);
    cluster.until("the definitions are applied", || cluster.run(&["queue", "delete", "old"]).code == Some(0));
    cluster.run(&["send", "orders", "kept"]).done();
    assert!(try_http_get(cluster[1].address(), "/").unwrap().contains("One may fail."));
    cluster[1].run(&["health"]).done();

    erase(&mut cluster[0]);
    cluster[0].spawn_again();
    cluster.until("it is replaced", || cluster.list().len() == 3 && status(&cluster[0], "/health/ready") == "200");
    cluster.wait_until_one_may_fail();
    cluster.compare();
    assert_eq!(cluster[0].bodies("orders"), ["kept"]);
    assert_eq!(cluster.run(&["queue", "show", "old"]).code, Some(1), "the failover has applied the definitions again");

    cluster.members[..2].iter_mut().for_each(erase);
    cluster.members[..2].iter_mut().for_each(Server::spawn_again);
    wait_for_log(&cluster[0], "it has data, but is not the leader");
    assert!(cluster.members[..2].iter().all(|member| !member.data().join("identity").exists()));
    until("the survivor misses its leader", || status(&cluster[2], "/health/ready") != "200");
    assert_eq!([status(&cluster[2], "/health/live"), status(&cluster[2], "/health/ready")], ["200", "503"]);
}

#[test]
fn p140_a_founder_serves_no_client_before_all_have_joined() {
    let configuration = Configuration::new("[queues.orders]\n");
    let (second, mut third) = (configuration.spawn(1), configuration.spawn(2));
    // The third server is empty, but cannot store a member's key.
    fs::write(third.data().join("tls"), "").unwrap();
    let mut first = configuration.spawn(0);
    third.wait_for_failure();
    until("the second server has joined", || second.data().join("identity").exists());
    first.kill();
    first.spawn_again();
    for server in [&first, &second] {
        let response = || try_http_get(server.address(), "/v1/queues").unwrap_or_default();
        until("it refuses", || response().contains("waiting for its other members"));
        // A new member closes its connections when it installs the snapshot.
        until("it is not ready", || status(server, "/health") == "503");
    }
    fs::remove_file(third.data().join("tls")).unwrap();
    third.spawn_again();
    let cluster = formed(vec![first, second, third]);
    cluster.until("it serves", || cluster.run(&["send", "orders", "1"]).code == Some(0));
}

#[test]
fn p140_p141_a_server_with_another_list_is_neither_counted_nor_admitted() {
    let mut configuration = Configuration::new("");
    let (first, second) = (configuration.spawn(0), configuration.spawn(1));
    configuration.addresses.swap(0, 1);
    let third = configuration.spawn(2);
    wait_for_log(&first, "it has another list");
    assert!(!first.data().join("identity").exists());
    configuration.addresses.swap(0, 1);
    let cluster = formed(vec![first, second, configuration.spawn_on(2, third.into_directory())]);
    configuration.addresses[2] = free_address();
    wait_for_log(&configuration.spawn(2), "its list does not have");
    assert_eq!(cluster.list().len(), 3);
}

#[test]
fn p143_a_backup_beside_its_running_cluster_serves_no_client() {
    let configuration = Configuration::new("[queues.orders]\n");
    let mut cluster = formed((0..3).map(|member| configuration.spawn(member)).collect());
    cluster.until("it serves", || cluster.run(&["send", "orders", "1"]).code == Some(0));
    let backup = configuration.path("backup");
    cluster[2].run(&["backup", &backup]).done();
    erase(&mut cluster[2]);
    fs::rename(backup, cluster[2].data()).unwrap();
    cluster[2].spawn_again();
    wait_for_log(&cluster[2], "serving no client until all listed servers have joined");
    assert_eq!(status(&cluster[2], "/health/ready"), "503");
    assert!(try_http_get(cluster[2].address(), "/v1/queues").unwrap().contains("waiting for its other members"));

    // It becomes the cluster once the others are empty.
    cluster.members[..2].iter_mut().for_each(erase);
    cluster.members[..2].iter_mut().for_each(Server::spawn_again);
    until("it is ready", || status(&cluster[2], "/health/ready") == "200");
    cluster.wait_until_one_may_fail();

    cluster[2].kill();
    let (own, data) = (&configuration.addresses[2], cluster[2].data().display().to_string());
    let serve = ["serve", "--data", &data, "--listen", own, "--cluster", own, "--cluster-secret-file"];
    assert!(Run::of(handfast(&serve).arg(configuration.path("secret"))).refused(2).contains("lists only 1"));
}

#[test]
fn p143_a_join_that_outgrows_a_list_is_refused() {
    let mut configuration = Configuration::new("");
    let other = configuration.addresses.split_off(1).remove(0);
    let first = configuration.spawn(0);
    until("it is ready", || status(&first, "/health/ready") == "200");
    let (data, url) = (configuration.path("data"), format!("http://{}", first.address()));
    let serve = ["serve", "--data", &data, "--listen", &other, "--member-name", "other", "--join", &url];
    let refused = Run::of(&mut handfast(&serve));
    assert!(refused.stderr.contains("would no longer name most members"), "{}", refused.stderr);
}

#[test]
#[ignore = "nightly"]
fn nightly_p143_a_removal_that_outdates_a_list_is_refused() {
    let mut configuration = Configuration::new("");
    configuration.addresses.extend([free_address(), free_address()]);
    let mut members: Vec<_> = (0..5).map(|member| configuration.spawn(member)).collect();
    until("they are ready", || members.iter().all(|member| status(member, "/health/ready") == "200"));
    let name = configuration.addresses[1].replace(['.', ':'], "-");
    configuration.addresses.truncate(3);
    let directory = members.remove(2).into_directory();
    let shortened = configuration.spawn_on(2, directory);
    until("it is ready", || status(&shortened, "/health/ready") == "200");
    let own = configuration.addresses[2].replace(['.', ':'], "-");
    until("it leads", || members[0].run(&["member", "lead", &own]).code == Some(0));
    until("it refuses", || {
        let removal = members[0].run(&["member", "remove", &name]);
        assert_ne!(removal.code, Some(0));
        removal.stderr.contains("would no longer name most members")
    });
}

#[test]
#[ignore = "nightly"]
fn nightly_p143_nobody_gets_a_vote_before_all_listed_servers_have_joined() {
    let mut configuration = Configuration::new("");
    configuration.addresses.extend([free_address(), free_address()]);
    let directory = Server::start().into_directory();
    let (first, _others) = (configuration.spawn_on(0, directory), [configuration.spawn(1), configuration.spawn(2)]);
    until("two have joined", || first.log().lines().any(|line| line.matches("it has joined").count() == 2));
    assert!(!first.log().contains("the voters are"), "{}", first.log());
    let _last = [configuration.spawn(3), configuration.spawn(4)];
    until("it is ready", || status(&first, "/health/ready") == "200");
}

#[test]
#[ignore = "nightly"]
fn nightly_a_cluster_applies_only_the_definitions_that_most_voters_have() {
    let configuration = Configuration::new("[queues.orders]\n");
    let mut cluster = formed((0..3).map(|member| configuration.spawn(member)).collect());
    let exists = |cluster: &Cluster, queue: &str| cluster.run(&["queue", "show", queue]).code == Some(0);
    cluster.until("the definitions are applied", || exists(&cluster, "orders"));
    configuration.write("definitions.toml", "[queues.new]\n");
    let restart = |cluster: &mut Cluster, member: usize| {
        cluster[member].kill();
        cluster[member].spawn_again();
        cluster.until("it is ready", || status(&cluster[member], "/health/ready") == "200");
        let name = configuration.addresses[member].replace(['.', ':'], "-");
        cluster.until("it leads", || cluster.run(&["member", "lead", &name]).code == Some(0));
    };
    restart(&mut cluster, 2);
    let is_reported = || cluster.run(&["member", "list"]).stdout.windows(11).any(|text| text == b"most voters");
    cluster.until("it reports the problem", is_reported);
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(!exists(&cluster, "new"));
    restart(&mut cluster, 1);
    cluster.until("the new definitions are applied", || exists(&cluster, "new"));
}

#[test]
fn a_return_to_earlier_definitions_is_applied_and_a_new_key_restores_nothing() {
    let (configuration, key) = (Configuration::new(""), |digit: &str| format!("hfk_{}", digit.repeat(64)));
    let text =
        "[users.shop]\nkey-file = 'shop.key'\n[users.intern]\n[queues.orders]\npermissions.shop = ['WriteMessage']";
    let file = configuration.write("definitions.toml", text);
    configuration.write("shop.key", &key("a"));
    let mut server = Server::start_with(&["--definitions", &file]);
    let may = |server: &Server, digit: &str, command: &[&str]| {
        Run::of(server.command(command).env("HANDFAST_KEY", key(digit))).code == Some(0)
    };
    let restart = |server: &mut Server, name: &str, text: &str| {
        configuration.write(name, text);
        server.restart();
    };
    restart(&mut server, "definitions.toml", &text.replace("'WriteMessage'", "'WriteMessage', 'PeekMessage'"));
    assert!(may(&server, "a", &["peek", "orders"]));
    restart(&mut server, "definitions.toml", text);
    assert!(!may(&server, "a", &["peek", "orders"]));

    server.run(&["user", "remove", "intern"]).done();
    restart(&mut server, "shop.key", &key("b"));
    assert!(may(&server, "b", &["send", "orders", "1"]));
    assert!(!server.run(&["user", "list"]).ok().contains("intern"));
}

#[test]
fn s48_s49_a_changed_file_restores_no_revoked_credential() {
    let (configuration, key) = (Configuration::new(""), |digit: &str| format!("hfk_{}", digit.repeat(64)));
    let text = "[users.shop]\nkey-file = 'shop.key'\n[users.till]\ncertificates = ['CN=till 1']\n";
    configuration.write("shop.key", &key("a"));
    let mut server = Server::start_with(&["--definitions", &configuration.write("definitions.toml", text)]);
    let is_known = |server: &Server, digit: &str| {
        Run::of(server.command(&["queue", "list"]).env("HANDFAST_KEY", key(digit))).code == Some(0)
    };
    assert!(is_known(&server, "a"));
    server.run_all(&["user remove shop"]);
    configuration.write("definitions.toml", &format!("{text}# a comment"));
    server.restart();
    wait_for_log(&server, "was revoked");
    assert!(!is_known(&server, "a"));
    configuration.write("shop.key", &key("b"));
    until("a new key is added", || is_known(&server, "b"));

    server.run_all(&["user remove till"]);
    let file = configuration.write("till.toml", "users.till.certificates = ['CN=till 1']");
    let refused = server.run(&["definitions", "apply", &file]);
    assert!(refused.refused(1).contains("handfast user certificate till 'CN=till 1'"), "{refused:?}");
    server.run_all(&["user add till"]);
    server.run(&["user", "certificate", "till", "CN=till 1"]).done();
    let moved =
        configuration.write("till.toml", "users.till.certificates = []\nusers.ann.certificates = ['CN=till 1']");
    server.run(&["definitions", "apply", &moved]).done();
}

#[test]
fn a_return_from_definitions_that_have_failed_halfway_is_applied() {
    let configuration = Configuration::new("");
    let text = "[users.intern]\ngroups = []\n".to_owned();
    // The changes need two steps, and the second exceeds the groups of one user.
    let groups = format!("groups = {:?}\n", Vec::from_iter((0..4_990).map(|number| format!("g{number}"))));
    let refused = format!("{groups}{}[users.zoe]\n{groups}", text.replace("[]", "['administrators']"));
    let mut server = Server::start_with(&["--definitions", &configuration.write("definitions.toml", &text)]);
    for (text, is_refused) in [(&refused, true), (&text, false)] {
        configuration.write("definitions.toml", text);
        server.restart();
        until("it reports", || server.run(&["member", "list"]).ok().contains("definitions") == is_refused);
        assert_eq!(server.run(&["user", "list"]).ok().contains("administrators"), is_refused);
    }
}

#[test]
fn refused_definitions_with_a_user_still_turn_authentication_on() {
    let configuration =
        Configuration::new("users.ann = {}\nqueues.p.topic = true\nsubscriptions = [{ topic = 'p', queue = 'p' }]");
    let server = Server::start_with(&["--name", "hq", "--definitions", &configuration.path("definitions.toml")]);
    wait_for_log(&server, "cycle");
    assert_eq!(status(&server, "/v1/queues"), "401");
    server.run_all(&["directory create acme --site office"]);
    let join = Server::start_with(&["--name", "till"]).run(&["directory", "join", &server.url(), "--site", "office"]);
    assert!(join.refused(1).contains("token"));
}

#[test]
#[ignore = "nightly"]
fn nightly_the_backlog_of_a_remote_waits_for_the_definitions_of_a_new_cluster() {
    let (configuration, berlin) = (Configuration::new(""), Server::start());
    berlin.run_all(&[&format!("remote add plant http://{}", configuration.addresses.join(",")), "send orders@plant 1"]);
    // No two members have the same file, so none is applied.
    let spawn = |member| {
        configuration.write("definitions.toml", &format!("[queues.orders] # {member}\n"));
        configuration.spawn(member)
    };
    let mut cluster = formed((0..3).map(spawn).collect());
    let retry = || berlin.run_all(&["remote retry plant"]);
    cluster.until("the remote waits", || {
        retry();
        std::thread::sleep(std::time::Duration::from_millis(300));
        String::from_utf8_lossy(&berlin.run(&["remote", "show", "plant"]).stdout).contains("its definitions")
    });
    for member in 0..2 {
        cluster[member].kill();
        cluster[member].spawn_again();
    }
    cluster.until("the message arrives", || {
        retry();
        cluster.run(&["receive", "orders", "--wait", "1s"]).code == Some(0)
    });
}

#[test]
fn a_follower_whose_definitions_have_users_relays_nobody_to_an_open_leader() {
    let configuration = Configuration::new("[queues.orders]\n");
    let mut cluster = formed((0..3).map(|member| configuration.spawn(member)).collect());
    configuration.write("definitions.toml", "[users.ann]\n");
    cluster[2].kill();
    cluster[2].spawn_again();
    let name = configuration.addresses[0].replace(['.', ':'], "-");
    cluster.until("another member leads", || cluster.run(&["member", "lead", &name]).code == Some(0));
    cluster.until("the follower refuses a client", || {
        let status = status(&cluster[2], "/v1/queues");
        assert_ne!(status, "200");
        status == "401"
    });
}

#[test]
fn definitions_that_fail_are_a_problem_and_their_retries_restore_nothing() {
    let (configuration, archive) = (Configuration::new(""), Server::start());
    configuration.write("shop.key", &format!("hfk_{}", "a".repeat(64)));
    let file = configuration.write("definitions.toml", "[users.shop]\nkey-file = 'shop.key'\n");
    let mut server = Server::start_with(&["--definitions", &file]);
    server.kill();
    let service = |name: &str, at: &str| format!("[resources.{name}]\nkind = 'service'\naddress = 'http://{at}'\n");
    let resources = service("archive", archive.address()) + &service("ledger", &configuration.addresses[1]);
    configuration
        .write("definitions.toml", &format!("[users.store]\nkey-file = 'shop.key'\n[users.intern]\n{resources}"));
    server.start_again();
    assert!(server.run(&["member", "list"]).ok().contains("its definitions are not applied"));
    server.run_all(&["user remove intern", "user remove shop"]);
    until("the first resource is added", || server.run(&["resource", "remove", "archive"]).code == Some(0));
    let _ledger = Server::start_at(&configuration.addresses[1]);
    until("nothing is left to do", || !server.run(&["member", "list"]).ok().contains("definitions"));
    assert!(!server.run(&["user", "list"]).ok().contains("intern"));
    assert!(!server.run(&["resource", "list"]).ok().contains("archive"));
}

#[test]
fn definitions_give_users_their_keys_although_a_resource_is_unreachable() {
    let key = format!("hfk_{}", "ab".repeat(32));
    let configuration = Configuration::new("");
    let text = format!(
        "[users.shop]\nkey-file = 'shop.key'\n[queues.orders]\npermissions = {{ shop = ['WriteMessage'] }}\n\
         [resources.ledger]\nkind = 'service'\naddress = 'http://{}'\n",
        configuration.addresses[1]
    );
    let file = configuration.write("definitions.toml", &text);
    configuration.write("shop.key", &format!("{key}\n"));
    let server = Server::start_with(&["--definitions", &file]);
    let as_shop = |args: &[&str]| Run::of(server.command(args).env("HANDFAST_KEY", &key));
    as_shop(&["send", "orders", "1"]).done();
    assert!(server.run(&["definitions", "apply", &file]).refused(1).contains("serve --definitions"));
    assert!(server.run(&["definitions", "apply", "--dry-run", &file]).ok().contains("ledger"));
    wait_for_log(&server, "are not applied yet");
    server.run(&["user", "remove", "shop"]).done();
    let _ledger = Server::start_at(&configuration.addresses[1]);
    wait_for_log(&server, "are applied");
    assert_eq!(as_shop(&["send", "orders", "2"]).code, Some(1), "a retry has restored the user");
}

#[test]
fn a_bad_configuration_is_a_usage_error() {
    let configuration = Configuration::new("[queue.orders]\n");
    let (secret, short) = (configuration.path("secret"), configuration.write("short", &SECRET[1..]));
    let (own, data, bad) =
        (&configuration.addresses[0], configuration.path("data"), configuration.path("definitions.toml"));
    let (all, others) = (configuration.addresses.join(","), configuration.addresses[1..].join(","));
    for (list, secret, more, reason) in [
        (&others, &secret, &[][..], "an odd number"),
        (&format!("{own},{own},{own}"), &secret, &[], "listed twice"),
        (&configuration.addresses[1], &secret, &[], "its own address"),
        (&all, &short, &[], "fewer than 32 bytes"),
        (&all, &secret, &["--join", own.as_str()], "cannot be used with"),
        (&all, &secret, &["--definitions", bad.as_str()], "line 1: unknown key"),
    ] {
        let serve = ["serve", "--data", &data, "--listen", own, "--cluster", list, "--cluster-secret-file", secret];
        let refused = Run::of(handfast(&serve).args(more));
        assert!(refused.code == Some(2) && refused.stderr.contains(reason), "{reason}: {}", refused.stderr);
    }
    assert!(!fs::exists(data).unwrap());
}
