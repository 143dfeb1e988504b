//! Tests the pipeline for batches. The first batch of a session prepares its statements, and later ones use them.

use handfast_db::{DatabaseBranch, Fault};
use handfast_db_mysql::MysqlBranch;

use crate::client::{World, run_batch};

/// The number of statements that the session has pipelined. `None` at MySQL, which gets no pipeline.
pub async fn pipelined(branch: &mut MysqlBranch) -> Option<usize> {
    let version: String = branch.exec_first("SELECT VERSION()", ()).await.unwrap()?;
    let status = branch.exec_first::<(String, usize)>("SHOW SESSION STATUS LIKE 'Com_execute_sql'", ());
    status.await.unwrap().map(|(_, count)| count).filter(|_| version.contains("MariaDB"))
}

#[tokio::test]
async fn a_pipelined_value_means_the_same_as_a_parameter() {
    let values = [
        "7",
        "-7",
        "9223372036854775807",
        "12345678901234567890",
        "12.50",
        "0.1e-3",
        "-1e300",
        "true",
        "null",
        r#""""#,
        r#""007""#,
        r#""Ü😀""#,
        r#""it's \\ \"; select 1 -- \u0000""#,
        r#"{"a": [1]}"#,
    ];
    let messages = values.map(|value| format!(r#"{{"v": {value}}}"#));
    let messages = messages.each_ref().map(String::as_str);
    let statements = [
        "insert into seen (kept, derived) values (:v, concat_ws('|', :v, concat(:v) = 'ü😀', collation(:v), \
         coalesce(:v, 0), (select count(*) from word where word = :v)))",
        "insert into seen (kept) values (row_count())",
    ];
    for mode in ["--sql-mode=", "--sql-mode=NO_BACKSLASH_ESCAPES,ANSI_QUOTES"] {
        let world = World::new(&[mode, "--collation-server=utf8mb4_bin", "--character-set-server=utf8mb4"]).await;
        world.client.run("CREATE TABLE seen (at serial, kept text, derived text)").await;
        world.client.run("CREATE TABLE word (word varchar(9)); INSERT INTO word VALUES ('7'), ('007'), ('ü😀')").await;
        let mut branch = world.join().await;
        for _ in 0..2 {
            run_batch(&mut branch, &statements, &messages).await.unwrap();
        }
        let rows: Vec<(Option<String>, Option<String>)> =
            branch.exec("SELECT kept, derived FROM seen ORDER BY at", ()).await.unwrap();
        let (plain, piped) = rows.split_at(2 * values.len());
        assert_eq!(plain, piped, "{mode}");
        assert!(pipelined(&mut branch).await.is_none_or(|count| count == piped.len()));
    }
}

#[tokio::test]
async fn a_pipeline_names_the_statement_that_failed() {
    let world = World::new(&[]).await;
    let statements =
        ["select :id", "insert into booking values (:id, 1, '')", "select (select id from booking where id >= :most)"];
    let [one, two] = [r#"{"id": 1, "most": 9}"#, r#"{"id": 2, "most": 9}"#];
    let mut branch = world.join().await;
    run_batch(&mut branch, &statements, &[one, two]).await.unwrap();
    branch.roll_back().await;
    for (last, index) in [(one, 7), (r#"{"id": 3, "most": 1}"#, 8)] {
        let mut branch = world.join().await;
        let stopped = run_batch(&mut branch, &statements, &[one, two, last, two]).await.unwrap_err();
        assert_eq!(stopped.index, Some(index), "{stopped:?}");
        assert!(matches!(stopped.fault, Fault::Message | Fault::Unlisted), "{stopped:?}");
        branch.roll_back().await;
    }
    assert!(pipelined(&mut *world.join().await).await.is_none_or(|count| count == 17));
}
