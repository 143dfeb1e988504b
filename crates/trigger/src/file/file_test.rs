//! Tests of the format of trigger files.

use handfast_client::queue_list;
use handfast_db::sql::Dialect;

use super::*;
use crate::runner::TriggerError;

fn parse(text: &str) -> Result<TriggerFile, TriggerFileError> {
    TriggerFile::parse(Path::new("a.toml"), text)
}

fn refusal(text: &str) -> String {
    let file = parse(text);
    let statements = |file: TriggerFile| file.actions.database.map(|database| database.statements(Dialect::Sqlite));
    match file.map(statements) {
        Err(error) | Ok(Some(Err(error))) => error.to_string(),
        Ok(found) => panic!("{text}: {found:?}"),
    }
}

#[test]
fn only_send_takes_a_list_and_a_path_name_needs_single_quotes() {
    assert!(refusal("queue = 'a,b'").ends_with("this call takes one queue"));
    assert!(refusal("queue = 'a'\n[move]\nqueue = 'b,c'").starts_with("a.toml:3: cannot use the name 'b,c'"));
    assert!(refusal("queue = 'a'\n[send]\nqueue = 'b,.\\A'").contains("loop forever"));
    assert!(refusal(r#"queue = ".\private$\orders""#).ends_with("in single quotes"));
    assert!(refusal("queue = 'a'\n[database]\nresource = 'b'\nformat = 'csv'").contains("`json` or `xml`"));
    for depth in ["65", "-1", "1.5", "'8'"] {
        let refused = refusal(&format!("queue = 'a'\nprefetch = {depth}"));
        assert!(refused.starts_with("a.toml:2: prefetch must be a whole number from 0 to 64"), "{refused}");
    }
}

#[test]
fn every_part_but_the_queue_may_be_left_out() {
    let name = |name: &str| QueueName::new(name).unwrap();
    assert_eq!(
        parse("queue = 'orders'").unwrap(),
        TriggerFile {
            queue: name("orders"),
            timeout: TIMEOUT_DEFAULT,
            batch: None,
            prefetch: 64,
            rules: Vec::new(),
            actions: Actions::default(),
            key_files: KeyFiles::default(),
        }
    );
    let file = parse("queue = 'orders'\n[database]\nresource = 'ledger'").unwrap();
    let database = file.actions.database.unwrap();
    assert_eq!((database.resource.as_str(), database.statements(Dialect::Sqlite).unwrap()), ("ledger", Vec::new()));
    let whole = "queue = 'orders'\n[database]\nresource = 'ledger'\nstatements = [\n  'select :a',\n  'select 2',\n]\n\
                 [send]\nqueue = 'shipments'\n[move]\nqueue = 'done'\n";
    let file = parse(whole).unwrap();
    assert_eq!((file.queue, file.actions.send.unwrap().queues), (name("orders"), queue_list("shipments").unwrap()));
    assert_eq!(file.actions.move_to, Some(name("done")));
    let database = file.actions.database.unwrap();
    assert_eq!(database.resource.as_str(), "ledger");
    let sql: Vec<_> = database.statements(Dialect::Postgres).unwrap().into_iter().map(|found| found.sql).collect();
    assert_eq!(sql, ["select $1", "select 2"]);
    let file = parse("queue = 'orders'\n[database]\nresource = 'ledger'\noptional = ['note']").unwrap();
    assert_eq!(file.actions.database.unwrap().optional, ["note"]);
    let file = parse("queue = 'a'\nbatch = 1000\n[send]\nqueue = 'b'\nkey = ':customer.\"No.\"'").unwrap();
    assert_eq!(
        (file.batch, file.actions.send.unwrap().key.unwrap().path),
        (Some(1000), vec!["customer".into(), "No.".into()])
    );
}

#[test]
fn errors_name_their_line() {
    let table = [
        (
            "queue = 'orders'\n\nqueu = 'a'",
            "a.toml:3: unknown field `queu`, expected one of `queue`, `timeout`, `batch`, `prefetch`, `database`, `send`",
        ),
        ("queue = 'a'\n[send]\nto = 'b'", "a.toml:3: unknown field `to`, expected one of `queue`, `key`, `sign`"),
        ("queue = 'a'\n[decrypt]\nkeys = []", "a.toml:3: the list has no key"),
        (
            "queue = 'a'\n[decrypt]\nkeys = ['a.key']\n[reply]",
            "a.toml:3: the trigger decrypts, so [reply] needs encrypt_to",
        ),
        ("queue = 'a'\n[decrypt]\nkeys = ['a.key']\n[send]\nqueue = 'b'", "a.toml:3: the trigger decrypts, so [send]"),
        (
            "queue = 'a'\n[decrypt]\nkeys = ['a.key']\n[send]\nqueue = 'b'\nencrypt_to = 'b.pub'\nkey = ':id'",
            "a.toml:7: order keys are not encrypted",
        ),
        ("queue = 'a'\n[verify]\nsigned_for = ''", "a.toml:3: a queue name is"),
        ("queue = 'a'\n[move]\nqueue = 'b'\nkey = ':c'", "a.toml:4: unknown field `key`, expected `queue`"),
        ("queue = 'a'\n[send]\nqueue = 'b'\nkey = 'c'", "a.toml:4: key \"c\" is not a field of the message; write"),
        ("queue = 'a'\n[send]\nqueue = 'b'\nkey = ':c || :d'", "a.toml:4: key \":c || :d\" is not a field"),
        ("queue = 'a'\n[reply]\nrows = 'all'", "a.toml:3: rows refers to the last statement, but there is none"),
        ("queue = 'a'\n[reply]\nrows = 'some'", "a.toml:3: unknown variant `some`, expected `first` or `all`"),
        ("queue = 'a'\nbatch = 0", "a.toml:2: batch must be a whole number from 1 to 1000; write batch = 100"),
        ("queue = 'a'\nbatch = 1001", "a.toml:2: batch must be"),
        ("queue = 'a'\nbatch = 65537", "a.toml:2: batch must be"),
        ("queue = 'a'\nbatch = '100'", "a.toml:2: batch must be"),
        (
            "queue = 'a'\n[database]\nresource = 'b'\nstatement = []",
            "a.toml:4: unknown field `statement`, expected one of `resource`, `statements`, `optional`",
        ),
        ("", "a.toml:1: missing field `queue`"),
        ("queue = 'a'\n[database]\nstatements = ['select 1']", "a.toml:2: missing field `resource`"),
        ("queue = 'a'\nqueue = 'b'", "a.toml:2: duplicate key"),
        (
            "queue = 'a'\n[send]\nqueue = 'Dead-Letter'",
            "a.toml:3: a trigger cannot send to the dead-letter queue; choose another queue",
        ),
        (
            "queue = 'orders'\n[send]\nqueue = 'Orders'",
            "a.toml:3: the trigger reads from orders, so each message would loop forever",
        ),
        ("queue = 'a'\ntimeout = '10'", "a.toml:2: \"10\" is not a duration such as 200ms, 5s, 2m or 1h"),
        ("queue = 'a'\ntimeout = '24h'", "a.toml:2: \"24h\" is not between 1ms and 23h"),
        ("queue = 'a'\ntimeout = '0s'", "a.toml:2: \"0s\" is not between 1ms and 23h"),
        ("queue = 7", "a.toml:1: invalid type: integer `7`, expected a string"),
        ("queue = 'a;'", "a.toml:1: "),
        ("queue = 'a'\n[send]\nqueue = ''", "a.toml:3: "),
        ("queue = 'a'\n[database]\nstatements = ['select 1']\nresource = ' '", "a.toml:4: "),
        (
            "queue = 'a'\n[database]\nresource = 'b'\nstatements = []",
            "a.toml:4: the list has 0 statements; between 1 and 256 are allowed",
        ),
        (
            "queue = 'a'\n[database]\nresource = 'b'\nstatements = [\n'select 1',\n'commit']",
            "a.toml:6: COMMIT is transaction control",
        ),
    ];
    for (text, expected) in table {
        assert!(refusal(text).starts_with(expected), "{text}: {}", refusal(text));
    }
}

#[test]
fn a_file_from_windows_is_read_and_another_encoding_is_named() {
    let plain = "queue = 'a'\n[database]\nresource = 'b'\nstatements = [\n\"select 'ö'\"]\n";
    let windows = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    let utf16 = |unit: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    let read = |bytes: &[u8]| TriggerFile::from_bytes(Path::new("a.toml"), bytes).map_err(|error| error.to_string());
    for bytes in [windows.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(read(&bytes), Ok(parse(plain).unwrap()));
    }
    for (bytes, line) in [(&b"queue = 'a'\n# M\xfcller"[..], 2), (&utf16(u16::to_le_bytes)[2..], 1)] {
        assert!(read(bytes).unwrap_err().starts_with(&format!("a.toml:{line}: this is neither UTF-8 nor")));
    }
}

#[test]
fn a_stream_is_read_only_up_to_the_limit() {
    assert!(matches!(TriggerFile::read(Path::new("/dev/zero")), Err(TriggerFileError::TooLarge { .. })));
}

#[test]
fn a_file_that_is_not_there_is_named() {
    let error = TriggerFile::read(Path::new("/nowhere/a.toml")).unwrap_err().to_string();
    assert!(error.starts_with("/nowhere/a.toml cannot be read: "), "{error}");
}

#[test]
fn errors_of_rules_actions_and_sources_name_their_line() {
    let (webhook, table) =
        ("[webhook]\nurl = 'http://localhost'\n", "[from.table]\nresource = 'a'\ntable = 'b'\nkey = 'c'\n");
    let rule = "[[rule]]\nwhen = ['a=b']\n";
    let cases = [
        ("queue = 'a'\n[[rule]]\nmove.queue = 'b'".to_owned(), "2: the rule has no conditions"),
        ("queue = 'a'\n[database]\nresource = 'a'\nlists = ['a']".into(), "4: lists and texts need format"),
        ("queue = 'a'\n[[rule]]\nwhen = []".into(), "3: the list has 0 conditions; between 1 and 8"),
        (format!("queue = 'a'\n[[rule]]\nwhen = {:?}", ["a=b"; 9]), "3: the list has 9 conditions"),
        ("queue = 'a'\n[[rule]]\nwhen = [\n'a=b',\n'a!=b']".into(), "5: \"a!=b\" is not a condition: to negate it"),
        (format!("queue = 'a'\n{}", rule.repeat(65)), "130: a file has at most 64 rules"),
        (format!("queue = 'a'\n{rule}timeout = '1s'"), "4: unknown field `timeout`"),
        (format!("queue = 'a'\n{rule}move.queue = 'a'"), "4: the trigger reads from a"),
        (format!("queue = 'a'\ndecrypt.keys = ['k']\n{rule}reply = {{}}"), "2: the trigger decrypts, so [reply]"),
        (format!("queue = 'a'\nbatch = 2\n{rule}database.resource = 'b'"), "2: a file with both rules and a database"),
        (format!("queue = 'a'\nbatch = 2\n{webhook}"), "2: an outside action cannot be rolled back"),
        (format!("queue = 'a'\n[command]\nrun = ['a']\n{webhook}"), "4: a message would get two outside actions; use"),
        (format!("queue = 'a'\n[database]\nresource = 'b'\n{webhook}"), "4: beside [database], this action would hold"),
        (format!("queue = 'a'\n{webhook}method = 'PUT'"), "4: unknown field `method`"),
        (format!("queue = 'a'\n{webhook}token_env = 'NO_SUCH'"), "4: the environment variable NO_SUCH is not set"),
        (format!("queue = 'a'\n{webhook}token_file = 'missing'"), "4: cannot use missing: No such file"),
        (format!("queue = 'a'\n{webhook}content_type = \"a/b\\nc: d\""), "4: this is not a content type"),
        ("queue = 'a'\nwebhook.url = 'https://a:b@localhost'".into(), "2: the URL has a password"),
        ("queue = 'a'\nwebhook.url = 'http://a@localhost'".into(), "2: a webhook does not log in as a user"),
        ("queue = 'a'\nwebhook = { url = 'http://shop.example', token_env = 'PATH' }".into(), "2: http:// would send"),
        ("queue = 'a'\n[command]\nrun = []".into(), "3: the list names no program"),
        ("queue = 'a'\n[command]\nrun = './a.sh --all'".into(), "3: invalid type: string"),
        ("[from.kafka]".into(), "1: unknown field `kafka`"),
        (format!("queue = 'a'\n{table}"), "1: the file has two sources, queue and [from]; use two files"),
        (format!("{table}[from.amqp]\nurl = 'amqp://localhost'\naddress = 'a'"), "5: the file has two sources; use"),
        (format!("{table}[send]\nqueue = 'a'\n{webhook}"), "7: a file with [from] can only [send]"),
        (format!("batch = 2\n{table}"), "1: a file with [from] can only [send]"),
        (table.to_owned(), "1: this source needs a section [send]"),
    ];
    for (text, expected) in cases {
        let file = ParsedFile::from_bytes(Path::new("a.toml"), text.as_bytes());
        let error = file.map_err(TriggerError::from).and_then(|file| file.check()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("a.toml:{expected}")), "{text}: {error}");
    }
}
