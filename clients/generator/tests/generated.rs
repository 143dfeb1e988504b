//! Compares the checked-in files with the .proto files. `UPDATE=1` rewrites them.

use std::fs;

use handfast_generator::{Client, DOTNET, JAVA, NODE, PYTHON, Sources, released};

const CLIENTS: [Client; 4] = [PYTHON, NODE, JAVA, DOTNET];

fn read(path: &str) -> String {
    fs::read_to_string(format!("../../{path}")).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn sources() -> Sources {
    Sources {
        handfast: read("protocol/wire/proto/handfast.proto"),
        resource_manager: read("protocol/wire/proto/resource_manager.proto"),
    }
}

/// Returns the sources with the first `old` in `handfast.proto` replaced.
fn edited(old: &str, new: &str) -> Sources {
    let sources = sources();
    assert!(sources.handfast.contains(old), "{old}");
    Sources { handfast: sources.handfast.replacen(old, new, 1), ..sources }
}

fn assert_current(path: &str, generated: Result<String, String>) {
    let generated = generated.unwrap_or_else(|error| panic!("{error}"));
    if std::env::var_os("UPDATE").is_some() {
        fs::write(format!("../../{path}"), &generated).unwrap_or_else(|error| panic!("{path}: {error}"));
    }
    assert!(read(path) == generated, "{path} is out of date; run: UPDATE=1 cargo test -p handfast-generator");
}

#[test]
fn python_has_current_code() {
    assert_current(PYTHON.path, PYTHON.generate(&sources()));
}

#[test]
fn node_has_current_code() {
    assert_current(NODE.path, NODE.generate(&sources()));
}

#[test]
fn java_has_current_code() {
    assert_current(JAVA.path, JAVA.generate(&sources()));
}

#[test]
fn dotnet_has_current_code() {
    assert_current(DOTNET.path, DOTNET.generate(&sources()));
}

#[test]
fn rust_and_c_have_the_released_numbers() {
    assert_current(released::PATH, released::extend(&read(released::PATH), &sources()));
}

#[test]
fn a_changed_number_changes_the_code_of_every_client() {
    let code = |client: &Client, sources: &Sources| -> Vec<String> {
        client.generate(sources).unwrap().lines().filter(|line| !line.contains("Digest")).map(Into::into).collect()
    };
    for client in &CLIENTS {
        let changed = edited("bool ahead = 3;", "bool ahead = 1003;");
        assert_ne!(code(client, &changed), code(client, &sources()), "{}", client.path);
    }
}

#[test]
fn a_definition_can_be_added_but_not_changed() {
    let list = released::extend("", &sources()).unwrap();
    let added = released::extend(&list, &edited("bool ahead = 3;", "bool ahead = 3; optional bool late = 1003;"));
    assert_eq!(added.unwrap().replace("ReportOutcome.late = 1003 bool optional\n", ""), list);
    for (old, new, line) in [
        ("bool ahead = 3;", "bool ahead = 1003;", "ReportOutcome.ahead = 3 bool"),
        ("bool ahead = 3;", "string ahead = 3;", "ReportOutcome.ahead = 3 bool"),
        ("bool ahead = 3;", "", "ReportOutcome.ahead = 3 bool"),
        ("QUEUE_FULL = 23;", "QUEUE_FULL = 1023;", "Refusal.Code.QUEUE_FULL = 23"),
    ] {
        let error = released::extend(&list, &edited(old, new)).unwrap_err();
        assert!(error.ends_with(&format!(":\n{line}")), "{error}");
    }
}

#[test]
fn a_construct_that_the_codecs_lack_is_refused() {
    for (definition, reason) in [
        ("double new = 1003;", "ReportOutcome.new: the type double"),
        ("int64 new = 1003;", "ReportOutcome.new: the type int64"),
        ("repeated uint64 new = 1003;", "ReportOutcome.new: a repeated number"),
        ("map<string, string> new = 1003;", "ReportOutcome.new: a map"),
        ("bool new = 1003 [deprecated = true];", "ReportOutcome.new: an option"),
        ("option deprecated = true;", "ReportOutcome: an option"),
        ("ReportOutcome new = 1003;", "ReportOutcome: a recursive message"),
        ("message New {} New new = 1003;", "ReportOutcome.New: a nested message"),
        ("enum New { ZERO = 0; LESS = -1; } New new = 1003;", "ReportOutcome.LESS: a negative value"),
        ("bool from = 1003;", "ReportOutcome.from: in Python, this name"),
    ] {
        let error = PYTHON.generate(&edited("bool ahead = 3;", &format!("bool ahead = 3; {definition}"))).unwrap_err();
        assert!(error.contains(&format!("{reason} is not supported")), "{error}");
    }
}

#[test]
fn a_request_that_a_client_uses_must_exist() {
    let error = JAVA.generate(&edited("Hello hello = 1;", "")).unwrap_err();
    assert_eq!(error, "handfast.v1.Request has no field hello");
}
