//! Commands that need no server, and the errors of other commands when no server is running.

use crate::harness::{Run, handfast, handfast_coordinator};

fn run(args: &[&str]) -> Run {
    Run::of(&mut handfast(args))
}

#[test]
fn help_and_version_are_there_for_every_command() {
    let (version, level) = (env!("CARGO_PKG_VERSION"), handfast_state_machine::limits::FEATURE_LEVEL);
    assert_eq!(run(&["-V"]).ok(), format!("handfast {version}\n"));
    assert_eq!(run(&["--version"]).ok(), format!("handfast {version} (feature level {level})\n"));
    let coordinator = Run::of(&mut handfast_coordinator(&["--version"]));
    assert_eq!(coordinator.ok(), format!("handfast-coordinator {version} (feature level {level})\n"));
    for group in [
        "serve",
        "queue",
        "send",
        "receive",
        "request",
        "peek",
        "subscribe",
        "unsubscribe",
        "remote",
        "directory",
        "machine",
        "site",
        "route",
        "member",
        "resource",
        "transaction",
        "user",
        "issuer",
        "audit",
        "definitions",
        "keypair",
        "dead-letter",
        "status",
        "connection",
        "find",
        "remove",
        "backup",
        "restore",
        "clock",
        "demo",
        "completions",
        "man-pages",
        "crash-points",
    ] {
        assert!(run(&["--help"]).ok().contains(group), "{group}");
        assert!(run(&[group, "--help"]).ok().contains("Examples:"), "{group}");
    }
}

#[test]
fn usage_errors_exit_with_code_2() {
    let table: [(&[&str], &str); 12] = [
        (&[], "Usage: handfast"),
        (&["fly"], "unrecognized subcommand 'fly'"),
        (&["queue"], "Usage: handfast queue"),
        (&["queue", "create", "a+b"], "queue name \"a+b\" contains '+'"),
        (&["queue", "create", "orders", "--max-attempts", "0"], "not a number from 1 on, or none"),
        (&["receive", "orders", "--wait", "5"], "\"5\" is not a duration such as 200ms, 5s, 2m or 1h"),
        (&["send", "orders", "body", "--lines"], "cannot be used with"),
        (&["send", "orders", "--lines", "--csv"], "cannot be used with"),
        (&["send", "orders", "body", "--priority", "8"], "8 is not in 0..=7"),
        (&["send", "orders", "body", "--header", "x"], "\"x\" is not of the form NAME=VALUE"),
        (&["resource", "add", "ledger"], "required arguments were not provided"),
        (&["resource", "add", "ledger", "--sqlite", "a.db", "--two-phase"], "cannot be used with"),
    ];
    for (args, output) in table {
        let refused = run(args);
        assert!(refused.refused(2).contains(output), "{args:?}: {}", refused.stderr);
    }
}

#[test]
fn a_server_that_is_not_there_is_named_with_the_remedy() {
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let server = format!("http://{free}");
    let commands: [&[&str]; 5] = [
        &["queue", "list"],
        &["send", "orders", "x"],
        &["receive", "orders"],
        &["peek", "orders"],
        &["resource", "list"],
    ];
    for command in commands {
        let refused = run(&[command, &["--server", &server]].concat());
        let refusal = refused.refused(1);
        assert!(refusal.starts_with(&format!("error: cannot reach {server}: ")), "{refusal}");
        assert!(refusal.ends_with("; start one with: handfast serve (or handfast-coordinator serve)\n"), "{refusal}");
        assert_eq!(refusal.lines().count(), 1, "{refusal}");
    }
    let refused = run(&["queue", "list", "--server", "not a url"]);
    assert!(refused.refused(1).contains("expected a URL such as http://127.0.0.1:1801"), "{}", refused.stderr);
}

#[test]
fn completions_are_made_for_four_shells() {
    for (shell, mark) in [
        ("bash", "complete -F _handfast"),
        ("zsh", "#compdef handfast"),
        ("fish", "complete -c handfast"),
        ("powershell", "Register-ArgumentCompleter"),
    ] {
        assert!(run(&["completions", shell]).ok().contains(mark), "{shell}");
    }
    assert!(run(&["completions", "tcsh"]).refused(2).contains("possible values: bash, zsh, fish"));
}

#[test]
fn each_command_has_a_man_page() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().to_str().unwrap();
    run(&["man-pages", pages]).ok();
    for (page, output) in
        [("handfast-queue-create.1", "max\\-attempts"), ("handfast-coordinator-serve.1", "HANDFAST_LISTEN")]
    {
        let text = std::fs::read_to_string(directory.path().join(page)).unwrap();
        assert!(text.contains(output), "{page}: {text}");
    }
    let refused = run(&["man-pages", "/nowhere"]);
    assert!(refused.refused(1).starts_with("error: cannot write to /nowhere: "), "{}", refused.stderr);
}

#[test]
fn an_unknown_crash_point_is_a_usage_error() {
    for mut program in [handfast(&["queue", "list"]), handfast_coordinator(&["serve"])] {
        let run = Run::of(program.env(handfast_crash_points::VARIABLE, "somewhere"));
        let error = "error: HANDFAST_CRASH_AT=somewhere: there is no crash point somewhere; see them with: handfast crash-points\n";
        assert_eq!(run.refused(2), error);
    }
    let listed = Run::of(&mut handfast(&["crash-points", "--output", "json"])).json();
    assert_eq!(listed[0]["name"], "log-recovered");
}

#[test]
fn no_error_repeats_the_password_of_a_url() {
    for url in ["http://ann:secret@127.0.0.1:1", "ann:secret@127.0.0.1:1", "http://ann:secret/x@127.0.0.1:1"] {
        for args in [&["--server", url, "queue", "list"][..], &["remote", "add", "far", url], &["queue", "list", url]] {
            let refused = run(args);
            assert!(refused.refused(2).contains("***@127.0.0.1") && !refused.stderr.contains("secret"), "{refused:?}");
        }
        for args in [&["queue", "list"][..], &["queue", "list", "--help"]] {
            let run = Run::of(handfast(args).env("HANDFAST_SERVER", url));
            assert!(!run.text().contains("secret") && !run.stderr.contains("secret"), "{run:?}");
        }
    }
}
