//! Tests the participant driver against a small HTTP server whose answers the test can replace.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use handfast_drivers::Drivers;
use handfast_drivers::limits::PARTICIPANT_BRANCHES_MAX;
use handfast_protocol::{
    CallFailed, Heuristic, Identity, PrepareVote, Resource, ResourceKind, ResourceRequest, ResourceResponse,
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::world::{ATTACH, IDENTITY, add, drivers, examined, id, secrets, xid};

const KIND: ResourceKind = ResourceKind::Participant;
const SCAN: ResourceRequest = ResourceRequest::Scan { coordinator: IDENTITY.coordinator };

#[derive(Default)]
struct State {
    texts: BTreeMap<String, String>,
    /// The answer to each path with this ending. Status 0 closes the connection instead, once.
    replaced: Option<(&'static str, u16, String)>,
    /// The heads of the requests, in lower case.
    heads: Vec<String>,
}

impl State {
    fn answer(&mut self, head: &str, body: String) -> (u16, String) {
        self.heads.push(head.to_lowercase());
        let mut words = head.split(' ');
        let (method, path) = (words.next().unwrap(), words.next().unwrap().strip_prefix("/below").unwrap());
        if let Some((_, status, body)) = self.replaced.clone().filter(|(ending, ..)| path.ends_with(ending)) {
            self.replaced.take_if(|_| status == 0);
            return (status, body);
        }
        match (method, path.rsplit('/').next().unwrap()) {
            ("GET", "branches") => (200, "[]".to_owned()),
            ("POST", "prepare") => (200, r#"{"vote": "rollback"}"#.to_owned()),
            ("POST", _) => (200, String::new()),
            ("PUT", id) => (200, self.texts.insert(id.to_owned(), body).unwrap_or_default()),
            (_, id) => self.texts.get(id).map_or((404, String::new()), |text| (200, text.clone())),
        }
    }
}

struct Double {
    url: String,
    state: Arc<Mutex<State>>,
}

impl Double {
    async fn start() -> Double {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, state) =
            (format!("http://{}/below/", listener.local_addr().unwrap()), Arc::<Mutex<State>>::default());
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            loop {
                tokio::spawn(serve(listener.accept().await.unwrap().0, Arc::clone(&shared)));
            }
        });
        Double { url, state }
    }

    async fn attached(drivers: &Drivers) -> (Double, Resource) {
        let double = Double::start().await;
        let resource = add(drivers, KIND, &double.url).await;
        let slots = Some(PARTICIPANT_BRANCHES_MAX);
        assert_eq!(drivers.call(&resource, ATTACH).await, Ok(ResourceResponse::Attached { slots }));
        (double, resource)
    }

    fn replace(&self, ending: &'static str, status: u16, body: &str) {
        self.state.lock().unwrap().replaced = Some((ending, status, body.to_owned()));
    }
}

async fn serve(stream: TcpStream, state: Arc<Mutex<State>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|count| *count > 0)?;
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).await.ok()?;
        let (status, body) = state.lock().unwrap().answer(&head, String::from_utf8(body).unwrap());
        if status == 0 {
            return None;
        }
        let answer =
            format!("HTTP/1.1 {status} X\r\nlocation: /below/x\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).await.ok()?;
    }
}

#[tokio::test]
async fn each_answer_of_the_contract_is_understood() {
    let drivers = drivers();
    let (double, resource) = Double::attached(&drivers).await;
    let list = format!(r#"["other", "handfast:{0}:ledger", "handfast:{0}:stock"]"#, id(7));
    let (prepare, commit, rollback) = (
        ResourceRequest::Prepare { xid: xid(1) },
        ResourceRequest::Commit { xid: xid(1) },
        ResourceRequest::Rollback { xid: xid(1) },
    );
    let table = [
        (&prepare, "-5-1:ledger/prepare", 200, r#"{"vote": "commit"}"#, ResourceResponse::Voted(PrepareVote::Commit)),
        (&commit, "commit", 202, "", ResourceResponse::Done),
        (&commit, "commit", 0, "", ResourceResponse::Done),
        (&commit, "commit", 409, "", ResourceResponse::Heuristic(Heuristic::Rollback)),
        (&rollback, "rollback", 409, "", ResourceResponse::Heuristic(Heuristic::Commit)),
        (&SCAN, "branches", 200, &list, ResourceResponse::Scanned(vec![xid(7)])),
    ];
    for (request, ending, status, body, response) in table {
        double.replace(ending, status, body);
        assert_eq!(drivers.call(&resource, request.clone()).await, Ok(response), "{ending} {status}");
    }
}

#[tokio::test]
async fn any_other_answer_is_a_failure_that_quotes_it_without_the_key() {
    let drivers = Drivers::new(secrets(&[("HANDFAST_PASSWORD_LEDGER", "s3cret")]));
    let (double, resource) = Double::attached(&drivers).await;
    let large = format!(r#"{{"vote": "commit"}}{}"#, " ".repeat(1 << 20));
    let table = [
        (200, "<html>\nBearer s3cret", "200 OK and `<html> Bearer KEY`; expected"),
        (307, "", "307 Temporary Redirect and no body"),
        (200, &large, "more than 1048576 bytes"),
    ];
    for (status, body, text) in table {
        double.replace("prepare", status, body);
        let failure = drivers.call(&resource, ResourceRequest::Prepare { xid: xid(1) }).await.unwrap_err().to_string();
        assert!(failure.starts_with("ledger refused: POST /below/branches/") && failure.contains(text), "{failure}");
    }
    double.replace("commit", 404, "");
    drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) }).await.unwrap_err();
    let heads = &double.state.lock().unwrap().heads;
    assert!(heads.iter().all(|head| head.contains("authorization: bearer s3cret") && !head.contains("/below/x")));
}

#[tokio::test]
async fn p116_a_branch_that_is_gone_before_its_commit_was_sent_is_a_hazard() {
    let drivers = drivers();
    let (double, resource) = Double::attached(&drivers).await;
    let commit = async |sequence| drivers.call(&resource, ResourceRequest::Commit { xid: xid(sequence) }).await;
    double.replace("prepare", 200, r#"{"vote": "commit"}"#);
    for sequence in 1..=3 {
        drivers.call(&resource, ResourceRequest::Prepare { xid: xid(sequence) }).await.unwrap();
    }
    double.replace("commit", 502, "");
    commit(1).await.unwrap_err();
    double.replace("branches", 200, &format!(r#"["handfast:{}:ledger"]"#, id(2)));
    assert_eq!(commit(1).await, Ok(ResourceResponse::Done), "the first attempt may have committed it");
    assert_eq!(commit(2).await, Ok(ResourceResponse::Done));
    let moved = Resource { address: resource.address.replace("127.0.0.1", "localhost"), ..resource.clone() };
    drivers.call(&moved, ATTACH).await.unwrap();
    let lost = drivers.call(&moved, ResourceRequest::Commit { xid: xid(3) }).await;
    assert_eq!(lost, Ok(ResourceResponse::Heuristic(Heuristic::Hazard)));
}

#[tokio::test]
async fn p3_a_participant_that_has_lost_its_data_or_is_ahead_gets_no_commit() {
    let (drivers, later) = (drivers(), drivers());
    let (double, resource) = Double::attached(&drivers).await;
    let commit = async || drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) }).await;
    assert_eq!(commit().await, Ok(ResourceResponse::Done));

    // The participant restarts without its data, which closes the connection.
    let texts = std::mem::take(&mut double.state.lock().unwrap().texts);
    double.replace("commit", 0, "");
    assert!(matches!(commit().await, Err(CallFailed::WrongResource { found: None, .. })));
    double.state.lock().unwrap().texts = texts;
    assert_eq!(commit().await, Ok(ResourceResponse::Done));

    let found = Identity { epoch: 6, ..IDENTITY };
    later.call(&resource, ResourceRequest::Attach { identity: found, adopt: false }).await.unwrap();
    assert!(drivers.call(&resource, SCAN).await.unwrap_err().to_string().contains("a later epoch"));
    assert!(commit().await.is_err());
    assert_eq!(drivers.call(&resource, ATTACH).await, Ok(ResourceResponse::Ahead { found }));
    assert_eq!(drivers.stand_by(&resource, IDENTITY.coordinator, IDENTITY.incarnation).await, Ok(()));
    drivers.call(&resource, ResourceRequest::Attach { identity: IDENTITY, adopt: true }).await.unwrap();
    assert_eq!(commit().await, Ok(ResourceResponse::Done));
    assert_eq!(add(&drivers, KIND, &double.url).await.id, resource.id);
}

#[tokio::test]
async fn the_examination_names_each_wrong_answer() {
    let double = Double::start().await;
    let table = [
        ("branches", 200, r#"{"branches": []}"#, "expected a JSON array of names"),
        ("branches", 301, "", "redirects are not followed"),
        ("branches", 401, "", ":handfast:handfast:KEY"),
        ("prepare", 200, r#"{"vote": "commit"}"#, "does not vote to roll back an unknown branch"),
        ("commit", 404, "", "404 Not Found and no body; expected a status of 2xx"),
        ("rollback", 409, "", "the rollback of an unknown branch with 409"),
    ];
    for (ending, status, body, text) in table {
        double.replace(ending, status, body);
        let findings = examined(KIND, &double.url, &[]).await;
        assert!(findings.lines().any(|line| line.starts_with("refused: ") && line.contains(text)), "{findings}");
    }
}
