//! On a terminal, `handfast resource add` asks before it creates a file or replaces a resource. script(1) provides the
//! terminal.

use std::process::Command;

use crate::harness::{Run, Server};

/// Runs `handfast resource add` as if `typed` were typed at a terminal. Both outputs arrive as one.
fn add(server: &Server, file: &str, typed: &str) -> Run {
    let input = server.path("typed");
    std::fs::write(&input, typed).unwrap();
    let file = server.path(file);
    let command = format!("{} resource add cash --sqlite {}", env!("CARGO_BIN_EXE_handfast"), file.display());
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &command, "/dev/null"]);
    script.env("HANDFAST_SERVER", server.url()).env_remove("RUST_LOG");
    Run::of(script.stdin(std::fs::File::open(input).unwrap()))
}

#[test]
fn creating_a_file_and_replacing_a_resource_require_confirmation() {
    let server = Server::start();
    let question = "cash.db does not exist. Create an empty database? [y/N]";
    let no = add(&server, "cash.db", "\n");
    assert!(no.text().contains(question) && no.code == Some(1), "{}", no.text());
    assert!(!server.path("cash.db").exists());
    let yes = add(&server, "cash.db", "y\n");
    assert!(yes.text().contains(question) && yes.code == Some(0), "{}", yes.text());

    std::fs::write(server.path("other.db"), "").unwrap();
    let question = format!("resource cash is registered as {}. Replace it with ", server.path("cash.db").display());
    let no = add(&server, "other.db", "n\n");
    assert!(no.text().contains(&question) && no.code == Some(1), "{}", no.text());
    let again = add(&server, "cash.db", "");
    assert!(!again.text().contains("[y/N]") && again.code == Some(0), "{}", again.text());
}
