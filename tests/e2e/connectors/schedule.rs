//! Periodic messages. The unit tests of the trigger cover daylight saving.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use handfast_client::Received;

use super::support::{Trigger, drain, kill_repeatedly, length, receive_all, trigger};
use crate::harness::{Run, Server, sized};

const EACH_SECOND: &str = "cron = '* * * * * *'";

fn schedule(server: &Server, keys: &str) -> Command {
    trigger(server, "schedule.toml", &format!("[from.schedule]\n{keys}\n[send]\nqueue = 'reports'"))
}

fn tick(message: &Received) -> String {
    let (_, time) = message.properties.extension.iter().find(|(name, _)| name == "handfast-tick").unwrap();
    String::from_utf8(time.to_vec()).unwrap()
}

#[test]
fn no_tick_repeats_with_several_processes_and_kills() {
    let mut server = Server::start().with_queues(&["reports"]);
    let mut command = schedule(&server, EACH_SECOND);
    let mut steady = [Trigger::start(&mut command), Trigger::start(&mut command)];
    kill_repeatedly(&mut command, (sized(3, 50), usize::MAX), |_| {}, || length(&server, "reports"));
    server.restart();
    let before = length(&server, "reports");
    steady[0].until("the ticks go on", || length(&server, "reports") > before + 1);
    for trigger in steady {
        trigger.terminate();
    }
    let ticks = Vec::from_iter(receive_all(&server, "reports").iter().map(tick));
    assert!(ticks.is_sorted_by(|earlier, later| earlier < later), "{ticks:?}");
}

#[test]
fn after_downtime_only_the_latest_tick_is_sent() {
    let server = Server::start().with_queues(&["reports"]);
    let key = server.add_user(&["clock"]);
    server.run_all(&["queue grant reports clock WriteMessage"]);
    let sent = |keys: &str| {
        let mut command = schedule(&server, &format!("{EACH_SECOND}\n{keys}"));
        command.env("HANDFAST_KEY", &key);
        drain(command)["committed"].as_u64().unwrap()
    };
    assert_eq!(["body = \"a\\r\\n\"", "name = 'sales'"].map(sent), [0, 0], "a first start has missed nothing");
    sleep(Duration::from_secs(2));
    let restarted = handfast_server::wall_clock().to_string();
    // Only a name outlasts an edit.
    assert_eq!(["body = \"a\\n\"", "body = 'b'", "name = 'sales'\ntimezone = 'Asia/Kolkata'"].map(sent), [1, 0, 1]);

    let [plain, named] = &receive_all(&server, "reports")[..] else { panic!("not two messages") };
    assert_eq!([plain.text(), named.text()], [Ok("a\n"), Ok("{}")]);
    assert!(tick(plain)[..19] >= restarted[..19], "{} is before {restarted}", tick(plain));
    assert!(tick(named).ends_with("+05:30"), "{}", tick(named));
}

#[test]
fn a_bad_schedule_is_refused_with_its_line() {
    let server = Server::start().with_queues(&["reports"]);
    for (keys, error) in [
        ("cron = '61 * * * *'", ":2: cron \"61 * * * *\" is not"),
        ("cron = '*/90 * * * *'", "cannot keep the interval"),
        ("cron = 'daily'", ":2: cron \"daily\" is not"),
        ("cron = '0 0 30 2 *'", ":2: cron matches no date"),
        ("cron = '@daily'\ntimezone = 'Berlin'", ":3: timezone \"Berlin\" is unknown"),
        ("cron = '@daily'\nzone = 'UTC'", ":3: unknown field `zone`"),
    ] {
        let run = Run::of(schedule(&server, keys).arg("--until-empty"));
        assert!(run.stderr.contains(error), "{keys}: {}", run.stderr);
    }
    let mut twice = schedule(&server, "cron = '@daily'\nname = 'sales'");
    let file = twice.get_args().find(|it| it.to_string_lossy().ends_with(".toml")).unwrap().to_owned();
    assert!(Run::of(twice.arg(file).arg("--until-empty")).stderr.contains("two schedules"));
    let mut list = trigger(&server, "list.toml", "[from.schedule]\ncron = '@daily'\n[send]\nqueue = 'a,b'");
    assert!(Run::of(&mut list).stderr.contains("send to a topic"));
}

#[test]
fn a_schedule_logs_its_next_ticks_and_has_one_meaning() {
    let server = Server::start().with_queues(&["reports"]);
    let run = Run::of(schedule(&server, "cron = '0 15 10 ? * 2'").arg("--until-empty"));
    assert!(run.code == Some(1) && run.stderr.contains("\"0 15 10 ? * MON\" for what Quartz does"), "{run:?}");
    let run = Run::of(schedule(&server, "cron = '0 15 10 ? * TUE'").arg("--until-empty"));
    assert_eq!(run.code, Some(0), "{run:?}");
    assert_eq!(["Tuesday", "T10:15:00+00:00"].map(|text| run.stderr.matches(text).count()), [3, 3], "{run:?}");
}
