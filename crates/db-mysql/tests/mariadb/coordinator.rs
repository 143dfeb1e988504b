//! Tests the coordinator's driver against a real MariaDB server.

use handfast_db::conformance::{self, Client};
use handfast_db::script::Instance;
use handfast_db::{Database, Target, WithinCaller};
use handfast_db_mysql::Mysql;
use handfast_protocol::{
    CallFailed, DefaultDatabaseCheck, GlobalId, Outcome, PasswordPolicy, ResourceKind, ResourceName, ResourceRequest,
    ResourceResponse, marker,
};
use handfast_temp_mariadb::MariadbServer;

use crate::world::{IDENTITY, MysqlClient, add, secrets};

/// Defaults that are against us.
const HOSTILE: [&str; 4] =
    ["--sql-mode=", "--autocommit=0", "--completion-type=CHAIN", "--transaction-isolation=SERIALIZABLE"];

#[tokio::test]
async fn it_passes_the_conformance_table() {
    let server = MariadbServer::start(&HOSTILE).unwrap();
    let resource = add(&server.url()).await;
    assert_eq!(resource.schema, "`shop`");
    let client = MysqlClient::new(server).await;
    let driver = Mysql.driver(&resource, &secrets(), 1);
    for case in conformance::marker(IDENTITY, &resource.name, ResourceKind::MysqlMarker) {
        conformance::run(&case, driver.as_ref(), &client).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

#[tokio::test]
async fn p49_a_server_that_does_not_flush_gives_no_outcome() {
    let server = MariadbServer::start(&["--log-bin", "--sync-binlog=1", "--server-id=1"]).unwrap();
    let resource = add(&server.url()).await;
    let client = MysqlClient::new(server).await;
    let driver = Mysql.driver(&resource, &secrets(), 1);
    let id = GlobalId { coordinator: IDENTITY.coordinator, incarnation: IDENTITY.incarnation, epoch: 5, sequence: 1 };
    let findings = async || {
        let found = Mysql.examine(Target::Registered(&resource), &secrets()).await;
        found.into_iter().filter(|finding| !finding.ok).map(|finding| finding.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(findings().await, Vec::<String>::new());
    for setting in ["sync_binlog = 0", "innodb_flush_log_at_trx_commit = 2", "read_only = 1"] {
        let (name, _) = setting.split_once(' ').unwrap();
        client.run(&format!("SET GLOBAL {setting}")).await;
        let response = driver.call(ResourceRequest::Fence { id }).await;
        assert!(matches!(response, Err(CallFailed::Refused { .. })), "{setting}: {response:?}");
        assert!(findings().await.iter().any(|finding| finding.contains(name)), "{:?}", findings().await);
        client.run(&format!("SET GLOBAL {name} = {}", u8::from(name != "read_only"))).await;
    }
    assert_eq!(client.rows().await, []);
    assert_eq!(driver.call(ResourceRequest::Fence { id }).await, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
}

/// So are the readers of Aurora.
#[tokio::test]
async fn a_server_with_innodb_read_only_takes_no_writes() {
    let server = MariadbServer::start(&["--innodb-read-only"]).unwrap();
    let (name, kind) = (ResourceName::new("ledger").unwrap(), ResourceKind::MysqlMarker);
    let target = Target::Candidate {
        name: &name,
        kind,
        address: &server.url(),
        passwords: PasswordPolicy::Verified,
        schema: None,
    };
    let findings = Mysql.examine(target, &secrets()).await;
    assert!(findings.iter().any(|it| !it.ok && it.to_string().contains("does not accept writes")), "{findings:?}");
}

#[tokio::test]
async fn p161_only_the_registered_database_and_declared_tenants_pass() {
    let server = MariadbServer::start(&["--sql-mode=HIGH_NOT_PRECEDENCE"]).unwrap();
    let resource = add(&format!("{}?tenants=acme,shop_*", server.url())).await;
    let (declared, others) = (["acme", "shop_7"], ["staging", "acme2", "shop77"]);
    for name in declared.iter().chain(&others) {
        server.sql(&format!("CREATE DATABASE {name}")).unwrap();
    }
    let driver = Mysql.driver(&resource, &secrets(), 1);
    driver.call(ResourceRequest::Scan { coordinator: IDENTITY.coordinator }).await.unwrap();
    let id = GlobalId { coordinator: IDENTITY.coordinator, incarnation: IDENTITY.incarnation, epoch: 5, sequence: 7 };
    let mut within = Mysql.within_sql(&resource, id, 1, WithinCaller::Program(Instance::default()));
    let check = DefaultDatabaseCheck { id, resource };
    Mysql.add_default_database_check(&check, &mut within);

    for statements in [Mysql.default_database_sql(&check).join("; "), within.opening.join("; "), within.probe] {
        let run = |name: &str| server.sql(&format!("USE {name}; BEGIN; {statements}; ROLLBACK"));
        let none = "shop; CREATE DATABASE gone; USE gone; DROP DATABASE gone";
        for name in declared.into_iter().chain(["shop", "information_schema", none]) {
            run(name).unwrap();
        }
        for name in others {
            let refused = run(name).unwrap_err().to_string();
            assert!(refused.contains(&format!("{}7", marker::COPY_ERROR)), "{refused}");
        }
    }
}

#[tokio::test]
async fn p161_the_probe_needs_no_session_of_the_pool() {
    let server = MariadbServer::start(&[]).unwrap();
    let resource = add(&server.url()).await;
    let id = GlobalId { coordinator: IDENTITY.coordinator, incarnation: IDENTITY.incarnation, epoch: 5, sequence: 7 };
    let probe =
        format!("USE shop; {}", Mysql.within_sql(&resource, id, 1, WithinCaller::Program(Instance::default())).probe);
    server.sql(&probe).unwrap_err();
    let driver = Mysql.driver(&resource, &secrets(), 1);
    driver.call(ResourceRequest::Attach { identity: IDENTITY, adopt: false }).await.unwrap();
    server.sql(&probe).unwrap();
}

#[tokio::test]
async fn p229_a_writable_table_without_transactions_fails_the_health_check_but_not_recovery() {
    let server = MariadbServer::start(&[]).unwrap();
    server.sql("CREATE DATABASE archive; CREATE USER clerk@'%'; GRANT ALL ON shop.* TO clerk@'%'").unwrap();
    let resource = add(&server.url().replace("app@", "clerk@")).await;
    let driver = Mysql.driver(&resource, &secrets(), 1);
    let id = GlobalId { coordinator: IDENTITY.coordinator, incarnation: IDENTITY.incarnation, epoch: 5, sequence: 1 };
    for (sql, refused) in [
        ("CREATE TABLE a (n int) ENGINE = MyISAM; CREATE TABLE b (n int) ENGINE = MEMORY", "`shop`.`a`, `shop`.`b`"),
        ("ALTER TABLE a ENGINE = InnoDB", "`shop`.`b`"),
        ("ALTER TABLE b COMMENT 'a cache; needs no rollback'; CREATE VIEW c AS SELECT n FROM b", ""),
        ("CREATE TABLE archive.d (n int) ENGINE = MyISAM; GRANT SELECT ON archive.d TO clerk@'%'", ""),
        ("GRANT UPDATE (n) ON archive.d TO clerk@'%'", "`archive`.`d`"),
    ] {
        server.sql(sql).unwrap();
        let findings = Mysql.examine(Target::Registered(&resource), &secrets()).await;
        let problems = Vec::from_iter(findings.into_iter().filter(|finding| !finding.ok).map(|finding| finding.what));
        match driver.check_engines().await {
            Ok(()) => assert!(refused.is_empty() && problems.is_empty(), "{sql}: {problems:?}"),
            Err(CallFailed::NotWritable { cause, .. }) => {
                assert!(cause.contains(&format!(": {refused}. ")), "{sql}: {cause}");
                assert_eq!(problems, [cause]);
            }
            Err(other) => panic!("{sql}: {other}"),
        }
    }
    driver.call(ResourceRequest::Scan { coordinator: IDENTITY.coordinator }).await.unwrap();
    assert_eq!(driver.call(ResourceRequest::Fence { id }).await, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
}

#[tokio::test]
async fn a_database_is_added_once_and_a_foreign_table_is_left_alone() {
    let server = MariadbServer::start(&[]).unwrap();
    let first = add(&server.url()).await;
    assert_eq!(add(&server.url()).await.id, first.id);
    server.sql("DROP TABLE handfast_outcome; CREATE TABLE handfast_outcome (a int)").unwrap();
    let registration = handfast_db::Registration {
        dialect: None,
        kind: ResourceKind::MysqlMarker,
        name: first.name.clone(),
        address: &server.url(),
        passwords: PasswordPolicy::Verified,
        identity: IDENTITY,
        schema: None,
    };
    let refused = Mysql.install(registration, &secrets()).await.unwrap_err().to_string();
    assert!(refused.contains("table handfast_outcome already exists"), "{refused}");
}
