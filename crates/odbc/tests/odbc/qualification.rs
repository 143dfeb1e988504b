//! Databases and dialects that must not be registered.

use handfast_db::script::Instance;
use handfast_db::{Database, WithinCaller};
use handfast_db_odbc::{Dialect, Odbc};
use handfast_test_odbc::{DataSource, Engine, POSTGRES_DIALECT};
use tokio::net::{TcpListener, TcpStream};

use crate::world::{ATTACH, connect, id, install, install_at, secrets, secrets_with};

async fn refusal(source: &DataSource, dialect: Option<&str>) -> String {
    install(source, dialect).await.unwrap_err().to_string()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}

#[tokio::test]
async fn a_table_without_a_primary_key_is_refused_also_later() {
    let source = DataSource::postgres();
    let resource = install(&source, None).await.unwrap().resource;
    connect(&source).await.run("ALTER TABLE handfast_outcome DROP CONSTRAINT handfast_outcome_pkey").await.unwrap();
    assert_has(&refusal(&source, None).await, "step 2 of the qualification");
    let attached = Odbc.driver(&resource, &secrets(&source), 1).call(ATTACH).await;
    assert_has(
        &attached.unwrap_err().to_string(),
        "no longer passes the qualification: a second row with the same key",
    );
    let findings = Odbc.qualify(&resource, &secrets(&source)).await.unwrap();
    assert_eq!(findings.iter().take(2).map(|finding| finding.ok).collect::<Vec<_>>(), [true, false]);
}

#[tokio::test]
async fn myisam_is_refused() {
    let source = DataSource::mariadb(&["--default-storage-engine=MyISAM"]);
    let refused = refusal(&source, Some("extends = 'generic'\ndurable = true")).await;
    assert_has(&refused, "step 1 of the qualification");
    assert_has(&refused, "a marker row that is open was found stored");
}

#[tokio::test]
async fn p229_a_table_of_mariadb_that_cannot_roll_back_is_refused_for_the_server_and_for_an_application() {
    let source = DataSource::mariadb(&[]);
    let resource = install(&source, None).await.unwrap().resource;
    let mut connection = connect(&source).await;
    connection.run("CREATE TABLE history (id int) ENGINE = MyISAM").await.unwrap();
    assert_has(&refusal(&source, None).await, "shop.history cannot roll back");
    let opening = Odbc.within_sql(&resource, id(1), 1, WithinCaller::Program(Instance::default())).opening;
    assert_has(&connection.run_all(&opening).await.unwrap_err().to_string(), "shop.history cannot roll back");
}

#[tokio::test]
async fn a_read_only_database_is_refused() {
    let source = DataSource::postgres();
    let Engine::Postgres(server) = &source.engine else { unreachable!() };
    let read_only = |is_on| {
        server.psql(&format!(
            "SET default_transaction_read_only = off; ALTER ROLE ALL SET default_transaction_read_only = {is_on}"
        ))
    };
    install(&source, None).await.unwrap();
    read_only("on").unwrap();
    assert_has(&refusal(&source, None).await, "read-only");
}

#[tokio::test]
async fn a_proxy_that_alternates_between_a_database_and_its_copy_is_refused() {
    let (one, other) = (DataSource::postgres(), DataSource::postgres());
    let id = install(&one, None).await.unwrap().resource.id;
    let mut copy = connect(&other).await;
    copy.run_all(&Dialect::shipped("generic").unwrap().setup_sql()[..3]).await.unwrap();
    copy.run(&format!("INSERT INTO handfast_resource VALUES (1, '{id}')")).await.unwrap();
    let (listener, ports) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), [one.port(), other.port()]);
    one.redirect(listener.local_addr().unwrap().port());
    tokio::spawn(async move {
        for port in ports.into_iter().cycle() {
            let (mut near, mut far) =
                (listener.accept().await.unwrap().0, TcpStream::connect(("127.0.0.1", port)).await.unwrap());
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    assert_has(&refusal(&one, None).await, "step 1 of the qualification");
}

#[tokio::test]
async fn each_mistake_of_a_dialect_is_found() {
    let source = DataSource::postgres();
    let with = |line: &str| {
        let key = line.split_inclusive('=').next().unwrap();
        POSTGRES_DIALECT.lines().filter(|other| !other.starts_with(key)).chain([line]).collect::<Vec<_>>().join("\n")
    };
    for (line, expected) in [
        ("durable = false", "--commits-are-durable"),
        ("guard = \"SELECT 'commits are delayed'\"", "commits are delayed"),
        ("checks = [\"SELECT 'too old'\"]", "too old"),
        ("schema = \"SELECT 'a:b'\"", "frameworks would misread"),
        ("schema = \"SELECT 'missing'\"", "handfast resource sql"),
        ("stored = 'SELECT gtrid, outcome, asked FROM {outcome} WHERE {keys} AND false'", "step 1 of"),
        ("lock = \"SELECT 1 WHERE '{name}' <> ''\"", "does not belong to exactly one connection"),
        ("nested_begin = 'SET LOCAL a.b = 1'", "missed a nested transaction"),
    ] {
        assert_has(&refusal(&source, Some(&with(line))).await, expected);
    }
    // A query that always finds the marker open is not used.
    let installed = install(&source, Some(&with("open = 'SELECT unnest(ARRAY[{ids}])'"))).await.unwrap();
    assert_has(&installed.notes.join("\n"), "Ambient.Enlist of .NET is refused");
    assert_has(&installed.notes.join("\n"), "there is no synchronous standby");
}

#[tokio::test]
async fn a_missing_program_driver_or_password_is_named() {
    let source = DataSource::mariadb(&[]);
    let refusal = async |address, secrets| install_at(address, None, &secrets).await.unwrap_err().to_string();
    let nowhere = secrets_with(&source, &[("HANDFAST_ODBC", "/nonexistent")]);
    assert_has(&refusal("odbc://shop", nowhere).await, "install the package handfast-odbc");
    assert_has(&refusal("odbc://other", secrets(&source)).await, "add it to odbc.ini");
    assert_has(&refusal("odbc://shop?dialect=file", secrets(&source)).await, "--dialect-file");

    let Engine::Mariadb(server) = &source.engine else { unreachable!() };
    server.sql("CREATE USER till IDENTIFIED BY 'a;b}{=c'; GRANT ALL ON *.* TO till").unwrap();
    let address = "odbc://till@shop?commits-are-durable";
    assert_has(&refusal(address, secrets(&source)).await, "there is no secret file");
    std::fs::write(source.path("ledger"), "odbc://till:a;b}{=c@shop\n").unwrap();
    install_at(address, None, &secrets(&source)).await.unwrap();
    assert_has(&refusal("odbc://till@other", secrets(&source)).await, "no password was sent");

    std::fs::write(source.path("odbc.ini"), "[shop]\nDriver=/nonexistent.so\n").unwrap();
    assert_has(&refusal(address, secrets(&source)).await, "install its driver");
}
