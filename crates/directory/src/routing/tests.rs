//! Routes on small maps. The numbers are those of the figures in "Understanding MSMQ".
//!
//! | word of a map | meaning |
//! |---|---|
//! | `a@A`, `s*@A`, `s!@A` | a machine, a router and a gate in site A |
//! | `a@A,net:ip+ipx` | the networks of a machine; `ip` if none is named |
//! | `a@A,via:s+t` | its in- and out-routers |
//! | `a@A,in:B` | it is in site B now |
//! | `a@A,calls` | it has no address |
//! | `A-B=3` | a link with its cost; 0 is no link |

use handfast_protocol::EncodedKey;
use handfast_protocol::directory::{DirectoryName, NetworkName};
use uuid::Uuid;

use super::*;
use crate::{Listing, Machine, Site, Topology};

const F12: &str = "x1@A,net:ipx s1*@A,net:ip+ipx p1@B s2*@B,net:ip+ipx A-B=1";
const F15: &str = "ip1@A ip2@A ipx1@A,net:ipx s1*@A,net:ip+ipx s2*@A,net:ip+ipx";
const F16: &str = "a*@A b*@B c*@C d*@D A-B=3 B-C=1 B-D=1 C-D=1";
const F16B: &str = "a*@A b*@B c*@C d*@D A-B=3 B-C=3 B-D=1 C-D=1";
const F17: &str = "c1@A,via:psc c2@A,via:psc c3@A,via:psc c4@A,via:psc c5@A,via:psc c6@A,via:psc c7@A,via:psc \
                   c8@A,via:psc psc*@A";
const F17B: &str = "c1@A,via:psc+bsc c2@A,via:psc+bsc psc*@A bsc*@A";
const F18: &str = "a1@A a2@A pec!@A b1@B b2@B psc!@B A-B=1";
const ROAMING: &str = "l@A,via:psc,in:B psc*@A s2*@B b1@B A-B=1";

fn name(name: &str) -> MachineName {
    MachineName::new(name).unwrap()
}

fn site(name: &str) -> SiteName {
    SiteName::new(name.to_lowercase()).unwrap()
}

fn directory(map: &str) -> Directory {
    let key = EncodedKey::from_point(&[4; 65]).unwrap();
    let (mut sites, mut machines, mut listings) = (BTreeMap::<SiteName, Site>::new(), BTreeMap::new(), BTreeMap::new());
    for word in map.split_whitespace() {
        if let Some((link, cost)) = word.split_once('=') {
            let ((one, other), cost) = (link.split_once('-').unwrap(), cost.parse().unwrap());
            for (from, to) in [(one, other), (other, one)] {
                let links = &mut sites.entry(site(from)).or_default().links;
                links.insert(site(to), cost);
                links.retain(|_, cost| *cost > 0);
            }
            continue;
        }
        let marks: Vec<&str> = word.split(',').collect();
        let marked = |mark| marks.iter().find_map(|found| found.strip_prefix(mark));
        let (role, home) = marks[0].split_once('@').unwrap();
        let own = name(role.trim_end_matches(['*', '!']));
        sites.entry(site(home)).or_default().gates.extend(role.ends_with('!').then(|| own.clone()));
        let via: BTreeSet<_> = marked("via:").into_iter().flat_map(|names| names.split('+')).map(name).collect();
        let plain = Machine::new(Uuid::nil(), key, site(home));
        let machine = Machine { is_router: role != own.as_str(), in_routers: via.clone(), out_routers: via, ..plain };
        let url = marked("calls").is_none().then(|| "https://host".to_owned());
        let networks = marked("net:").unwrap_or("ip").split('+');
        let addresses = networks.map(|network| (NetworkName::new(network).unwrap(), url.clone())).collect();
        let (version, queues, user_keys) = Default::default();
        let listing =
            Listing { addresses, site: marked("in:").map(site), version, encryption_key: key, queues, user_keys };
        machines.insert(own.clone(), machine);
        listings.insert(own, listing);
    }
    let founder = machines.keys().next().unwrap().clone();
    let topology = Topology { name: DirectoryName::new("acme").unwrap(), founder: founder.clone(), sites, machines };
    Directory::of(founder, topology, listings)
}

/// The hops from `from` to `to`. Of several, as in `s1|s2`, it follows the first. `down` has machines, those that have
/// been down for long (`c!`), and connections between two machines (`b-c`).
fn hops(map: &str, from: &str, to: &str, down: &str) -> String {
    let (directory, destination) = (directory(map), name(to));
    let routing = Routing::new(&directory);
    let (mut way, mut words) = (vec![name(from)], Vec::new());
    while let Some((here, passed)) = way.split_last().filter(|(here, _)| **here != destination) {
        let is_listed = |word: String| down.split_whitespace().any(|listed| listed == word);
        let states = |hop: &MachineName| match hop {
            _ if is_listed(format!("{hop}!")) => HopState::LongDown,
            _ if [hop.to_string(), format!("{here}-{hop}"), format!("{hop}-{here}")].map(is_listed).contains(&true) => {
                HopState::Down
            }
            _ => HopState::Unknown,
        };
        let hops = routing.next_hops(Trip { source: &way[0], destination: &destination, here, passed }, &states);
        let Some(first) = hops.first().map(|first| (*first).clone()) else {
            words.push("waits".to_owned());
            break;
        };
        words.push(hops.iter().map(|hop| hop.as_str()).collect::<Vec<_>>().join("|"));
        assert!(way.len() < usize::from(HOPS_MAX), "{words:?}");
        way.push(first);
    }
    words.join(" ")
}

/// Each row has a map, the source, the destination, what is down, and the hops.
fn check(rows: &[(&str, &str, &str, &str, &str)]) {
    for (map, from, to, down, expected) in rows {
        assert_eq!(hops(map, from, to, down), *expected, "from {from} to {to} in {map} without {down:?}");
    }
}

#[test]
fn r1_to_r7_the_table_of_routes_holds() {
    let rows: [(&str, &str, &str, &str, &str); 24] = [
        ("a@A b@A s*@A", "a", "b", "", "b"),
        (F12, "x1", "p1", "", "s2 p1"),
        (F15, "ip1", "ipx1", "", "s1|s2 ipx1"),
        (F15, "ip1", "ipx1", "s1", "s2 ipx1"),
        (F15, "ip1", "ipx1", "s1 s2", "waits"),
        (F15, "ip1", "ip2", "", "ip2"),
        (F16, "a", "c", "", "b c"),
        (F16, "a", "c", "b-c", "b d c"),
        (F16, "a", "c", "a-b", "waits"),
        (&format!("{F16} B-C=0"), "a", "c", "", "b d c"),
        (F16B, "a", "c", "", "b d c"),
        (F16B, "a", "c", "b-d", "b c"),
        // Only d knows that C-D is down, so it hands the envelope back (R9).
        (F16B, "a", "c", "c-d", "b d b c"),
        (F17, "c1", "c2", "", "psc c2"),
        (F17, "c1", "c2", "psc", "waits"),
        (F17B, "c1", "c2", "", "bsc|psc c2"),
        (F17B, "c1", "c2", "bsc", "psc c2"),
        (F18, "a1", "b1", "", "pec psc b1"),
        (F18, "a1", "b1", "psc", "pec waits"),
        (F18, "a1", "a2", "", "a2"),
        (F18, "a1", "psc", "", "pec psc"),
        (&F18.replace("pec!", "pec*"), "a1", "b1", "", "psc b1"),
        (ROAMING, "l", "b1", "", "b1"),
        (ROAMING, "psc", "l", "", "l"),
    ];
    check(&rows);
}

/// The connections that are used when all machines send to all others.
fn sessions(map: &str) -> BTreeSet<BTreeSet<MachineName>> {
    let directory = directory(map);
    let (routing, machines) = (Routing::new(&directory), directory.topology().machines.keys());
    let pairs = machines.clone().flat_map(|from| machines.clone().map(move |to| (from, to)));
    let routes: Vec<Route> = pairs.map(|(from, to)| routing.route(from, to, &|_| HopState::Unknown)).collect();
    routes.iter().flat_map(|route| route.machines.windows(2)).map(|hop| hop.iter().cloned().collect()).collect()
}

#[test]
fn routers_and_gates_concentrate_sessions() {
    assert_eq!([F17, &F17.replace(",via:psc", "")].map(|map| sessions(map).len()), [8, 36]);
    let between_sites = |map: &str| {
        let directory = directory(map);
        let sites =
            |ends: &BTreeSet<MachineName>| ends.iter().map(|end| directory.site_of(end)).collect::<BTreeSet<_>>().len();
        sessions(map).iter().filter(|ends| sites(ends) == 2).count()
    };
    assert_eq!([F18, &F18.replace('!', "*")].map(between_sites), [1, 9]);
}

#[test]
fn r3_an_in_router_that_is_away_does_not_count() {
    let map = "a@A h*@H s*@B,in:C c@C m@B,via:s A-H=1 H-B=1 H-C=1";
    check(&[(map, "a", "m", "", "h m"), (&map.replace(",in:C", ""), "a", "m", "", "h s m")]);
}

#[test]
fn r4_a_site_without_routers_uses_those_of_its_links() {
    let branch = "l@A,calls m@A r*@B s*@C A-B=2 A-C=1";
    check(&[
        (branch, "m", "l", "", "s l"),
        (branch, "m", "l", "s", "r l"),
        (branch, "m", "l", "l!", "s waits"),
        (branch, "l", "m", "", "m"),
        (branch, "l", "m", "m!", "waits"),
        (&branch.replace("m@A", "m@A,calls"), "m", "l", "", "s l"),
        (&format!("{branch} t!@C"), "m", "l", "", "t l"),
        ("a@A x@A,net:ipx r*@B,net:ip+ipx s*@C A-B=2 A-C=1", "a", "x", "", "r x"),
        (&format!("{branch} q*@A"), "m", "l", "q", "waits"),
    ]);
}

#[test]
fn r5_of_equal_costs_fewer_sites_win_and_then_the_first_name() {
    let square = "a*@A b*@B c*@C d*@D A-B=1 B-D=1 A-C=1 C-D=1";
    check(&[
        (square, "a", "d", "", "b d"),
        (&format!("{square} A-D=2"), "a", "d", "", "d"),
        (&square.replace("b*", "b"), "a", "d", "", "c d"),
        ("a@A c@C", "a", "c", "", "waits"),
    ]);
    let directory = directory(F16B);
    let route = Routing::new(&directory).route(&name("a"), &name("c"), &|_| HopState::Unknown);
    assert_eq!((route.to_string().as_str(), route.cost, route.is_complete), ("a -> b -> d -> c", 5, true));
}

#[test]
fn r8_envelopes_for_a_destination_that_is_down_come_to_rest_at_a_router() {
    check(&[
        ("a@A c@A r*@A", "a", "c", "c", "waits"),
        ("a@A c@A r*@A s*@A", "a", "c", "c!", "r|s waits"),
        ("a@A c@A", "a", "c", "c!", "waits"),
        ("a@A c@C r*@C s*@C A-C=1", "a", "c", "c", "r|s waits"),
        ("a@A q*@Q c@C r*@C s*@C A-Q=1 Q-C=1", "a", "c", "c", "q r|s waits"),
        ("a@A q*@Q r*@R c@C A-Q=1 Q-R=1 R-C=1", "a", "c", "c", "q r waits"),
        (F16, "a", "c", "c", "b d b waits"),
        ("a@A r*@A c@C A-C=1", "a", "c", "c", "r waits"),
        ("a@A r*@A c@C A-C=1", "a", "c", "a-c", "r c"),
        ("a@A r*@A c@C,net:ipx A-C=1", "a", "c", "", "waits"),
    ]);
}

#[test]
fn a_machine_without_an_address_is_reached_over_the_routers_that_it_calls() {
    let maps = ["l@A,calls m@A r*@A s*@B A-B=1", "l@B,calls m@A r*@A s*@C A-B=1 A-C=1", "l@A,calls m@A"];
    check(&[
        (maps[0], "m", "l", "", "r l"),
        (maps[0], "m", "l", "m-l", "r l"),
        ("l@B,calls m@A r*@A A-B=1", "m", "l", "m-l", "r l"),
        (maps[0], "s", "l", "", "r l"),
        (maps[0], "l", "m", "", "m"),
        (maps[1], "m", "l", "", "r l"),
        (maps[2], "m", "l", "", "l"),
        ("l@A,calls m@A,calls r*@A", "m", "l", "", "r l"),
    ]);
    let called = |map| Routing::new(&directory(map)).routers_to_call().map(ToString::to_string).collect::<String>();
    assert_eq!(maps.map(called), ["r", "r", ""]);
}
