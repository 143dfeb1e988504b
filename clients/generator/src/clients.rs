//! The clients, and the members of `Request` and `Reply` that each one uses. A client gets only the messages that these
//! need.

use crate::schema::Schema;
use crate::{Sources, dotnet, java, node, python};

/// The requests of every client.
const REQUESTS: &str = "hello keep_alive set_queue delete_queue purge_queue list_queues show_queue send stage_body
    show_producer receive receive_many receive_at peek peek_back peek_next read_body open_exclusive close_exclusive
    branch_start branch_end branch_rollback begin enlist commit report_outcome rollback ask_outcome export_transaction
    join_transaction finish_dependent await_reached ask_room move_message cancel_message create_temporary_queue
    send_reply subscribe unsubscribe list_subscriptions show_recipient list_signing_keys find_queues check_marker
    renew_token classify";

/// The responses of every client.
const REPLIES: &str = "refusal done welcome queues purged sent staged producer received received_many no_message peeked
    body_part begun enlisted go marker_open outcome exported joined_transaction reached temporary_queue subscriptions
    recipient signing_keys public_queues";

pub const PYTHON: Client = Client {
    path: "clients/python/src/handfast/_wire.py",
    more_requests: "branch_prepare branch_commit branch_recover show_dead_letter return_dead_letters list_members
        list_keys list_anchors discard_sends show_resource remove_message",
    more_replies: "voted branches members keys anchors received_ahead resources",
    comment: "#",
    write: python::write,
};

pub const NODE: Client = Client {
    path: "clients/node/src/generated/wire.ts",
    more_requests: "stop_waiting show_dead_letter return_dead_letters list_members list_keys list_anchors",
    more_replies: "members keys anchors received_ahead",
    comment: "//",
    write: |schema| Ok(node::write(schema)),
};

pub const JAVA: Client = Client {
    path: "clients/java/client/src/main/java/handfast/Wire.java",
    more_requests: "stop_waiting branch_prepare branch_commit branch_recover branch_forget branch_join resubscribe",
    more_replies: "voted branches received_ahead",
    comment: "//",
    write: |schema| Ok(java::write(schema)),
};

pub const DOTNET: Client = Client {
    path: "clients/dotnet/src/Protocol/Wire.cs",
    more_requests: "stop_waiting change_access show_rights list_machines find_messages list_anchors",
    more_replies: "rights machines found_messages anchors",
    comment: "//",
    write: |schema| Ok(dotnet::write(schema)),
};

#[derive(Debug)]
pub struct Client {
    /// The generated file, from the root of the repository.
    pub path: &'static str,
    more_requests: &'static str,
    more_replies: &'static str,
    /// What begins a comment in the client's language.
    comment: &'static str,
    write: fn(&Schema) -> Result<Vec<String>, String>,
}

impl Client {
    /// Returns the text of the generated file. Fails if the client needs a construct that its codec does not support.
    pub fn generate(&self, sources: &Sources) -> Result<String, String> {
        let names = |lists: [&'static str; 2]| lists.into_iter().flat_map(str::split_whitespace).collect::<Vec<_>>();
        let (requests, replies) = (names([REQUESTS, self.more_requests]), names([REPLIES, self.more_replies]));
        let schema = Schema::select(&sources.compile()?, &requests, &replies)?;
        let (comment, digest, code) = (self.comment, sources.digest(), (self.write)(&schema)?.join("\n"));
        Ok(format!(
            "{comment} Generated from handfast.proto by: UPDATE=1 cargo test -p handfast-generator\n\
             {comment} Digest of its definitions: {digest}\n{code}\n"
        ))
    }
}
