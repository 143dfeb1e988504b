// Generated from handfast.proto by: UPDATE=1 cargo test -p handfast-generator
// Digest of its definitions: 5604eb0da42ee0ea20258e176b0d52db7495140c43d4d3e36f2fcc31400c6fdf
package handfast;

/** The fields of the protocol's messages, and the values of its enums. */
final class Wire {
    private Wire() { }

    interface Hello {
        Field.Number VERSION = new Field.Number(1);
        Field.Text CLIENT = new Field.Text(2);
        Field.Flag STRICT_SELECTORS = new Field.Flag(3);
    }

    interface DeleteQueue {
        Field.Text NAME = new Field.Text(1);
        Field.Flag DISCARD = new Field.Flag(2);
        Field.Flag JOURNAL = new Field.Flag(3);
    }

    interface PurgeQueue {
        Field.Text NAME = new Field.Text(1);
        Field.Flag TO_DEAD_LETTER = new Field.Flag(2);
        Field.Text WITHIN = new Field.Text(3);
    }

    interface ShowQueue {
        Field.Text NAME = new Field.Text(1);
    }

    interface Xid {
        Field.Number FORMAT_ID = new Field.Number(1);
        Field.Bytes GTRID = new Field.Bytes(2);
        Field.Bytes BQUAL = new Field.Bytes(3);
    }

    interface Transaction {
        Field.Text GTRID = new Field.Text(1);
        Field.Message XID = new Field.Message(2);
    }

    interface ProducerSequence {
        Field.Text PRODUCER = new Field.Text(1);
        Field.Number EPOCH = new Field.Number(2);
        Field.Number SEQUENCE = new Field.Number(3);
        Field.Number MARK = new Field.Number(4);
    }

    interface Header {
        Field.Text NAME = new Field.Text(1);
        Field.Bytes VALUE = new Field.Bytes(2);
    }

    interface Properties {
        Field.Text LABEL = new Field.Text(1);
        Field.Bytes CORRELATION_ID = new Field.Bytes(2);
        Field.Text RESPONSE_QUEUE = new Field.Text(3);
        Field.Number PRIORITY = new Field.Number(4);
        Field.Number TIME_TO_BE_RECEIVED_MS = new Field.Number(5);
        Field.Flag DROP_EXPIRED = new Field.Flag(6);
        Field.Message EXTENSION = new Field.Message(7);
    }

    interface TransactionBoundary {
        Field.Number TRANSACTION = new Field.Number(1);
        Field.Flag IS_FIRST = new Field.Flag(2);
        Field.Flag IS_LAST = new Field.Flag(3);
    }

    interface DeliveryOptions {
        Field.Number ACKNOWLEDGE = new Field.Number(1);
        Field.Text ACKNOWLEDGE_TO = new Field.Text(2);
        Field.Number TIME_TO_REACH_QUEUE_MS = new Field.Number(3);
        Field.Flag JOURNAL = new Field.Flag(4);
        Field.Flag DEAD_LETTER_AT_SOURCE = new Field.Flag(5);
        Field.Flag AWAIT_REACHED = new Field.Flag(6);
        Field.Text TRACE_TO = new Field.Text(7);
        Field.Flag ACKNOWLEDGE_BODY = new Field.Flag(8);
        Field.Message BOUNDARY = new Field.Message(9);
        Field.Text REJECTED = new Field.Text(35);
    }

    interface NewMessage {
        Field.Text QUEUE = new Field.Text(1);
        Field.Message PROPERTIES = new Field.Message(2);
        Field.Bytes BODY = new Field.Bytes(3);
        Field.Number STAGED_BODY = new Field.Number(4);
        Field.Number DELIVER_AFTER_MS = new Field.Number(5);
        Field.Number DELIVER_AT_MS = new Field.Number(6);
        Field.Text ORDER_KEY = new Field.Text(7);
        Field.Message OPTIONS = new Field.Message(8);
        Field.Text RESERVED_ID = new Field.Text(9);
        Field.Number SEND_ROW = new Field.Number(10);
    }

    interface Send {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Message PRODUCER = new Field.Message(2);
        Field.Message MESSAGES = new Field.Message(3);
        Field.Number LINE = new Field.Number(4);
        Field.Text ONCE = new Field.Text(5);
        Field.Flag EXPRESS = new Field.Flag(6);
    }

    interface StageBody {
        Field.Number BODY = new Field.Number(1);
        Field.Bytes BYTES = new Field.Bytes(2);
        Field.Flag REJECTED = new Field.Flag(35);
    }

    interface ShowProducer {
        Field.Text PRODUCER = new Field.Text(1);
    }

    interface Begin {
        Field.Number TIMEOUT_MS = new Field.Number(1);
        Field.Text AFTER = new Field.Text(2);
        Field.Flag HOLD = new Field.Flag(3);
    }

    interface Receive {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Number WAIT_MS = new Field.Number(3);
        Field.Message BEGIN = new Field.Message(4);
        Field.Flag PASSES_FAILED = new Field.Flag(6);
    }

    interface MessageKey {
        Field.Number QUEUE = new Field.Number(1);
        Field.Number BAND = new Field.Number(2);
        Field.Number SEQUENCE = new Field.Number(3);
    }

    interface Peek {
        Field.Text QUEUE = new Field.Text(1);
        Field.Message AFTER = new Field.Message(2);
        Field.Number LIMIT = new Field.Number(3);
        Field.Number BODY_BYTES = new Field.Number(4);
        Field.Flag HELD = new Field.Flag(5);
        Field.Text SELECTOR = new Field.Text(6);
    }

    interface ReadBody {
        Field.Number BODY = new Field.Number(1);
        Field.Number PART = new Field.Number(2);
    }

    interface OpenExclusive {
        Field.Text QUEUE = new Field.Text(1);
        Field.Number WAIT_MS = new Field.Number(2);
    }

    interface CloseExclusive {
        Field.Text QUEUE = new Field.Text(1);
    }

    interface BranchStart {
        Field.Message XID = new Field.Message(1);
        Field.Number TIMEOUT_MS = new Field.Number(2);
    }

    interface BranchPrepare {
        Field.Message XID = new Field.Message(1);
    }

    interface BranchCommit {
        Field.Message XID = new Field.Message(1);
        Field.Flag ONE_PHASE = new Field.Flag(2);
    }

    interface DatabaseError {
        Field.Number CONDITION = new Field.Number(1);
        Field.Text DATABASE = new Field.Text(2);
        Field.Text RESOURCE = new Field.Text(3);
        Field.Text SQLSTATE = new Field.Text(4);
        Field.Text NUMBER = new Field.Text(5);
        Field.Text ROUTINE = new Field.Text(6);
        Field.Text MESSAGE = new Field.Text(7);
        Field.Number STEP = new Field.Number(8);
        Field.Flag WITHHELD = new Field.Flag(9);
    }

    interface Blame {
        Field.Number KIND = new Field.Number(1);
        Field.Text ERROR = new Field.Text(2);
        Field.Number RETRY_AFTER_MS = new Field.Number(3);
        Field.Message CAUSES = new Field.Message(4);
        Field.Flag DROPPED = new Field.Flag(5);
    }

    interface BranchRollback {
        Field.Message XID = new Field.Message(1);
        Field.Message BLAME = new Field.Message(2);
    }

    interface BranchRecover {
        Field.Message AFTER = new Field.Message(1);
        Field.Number LIMIT = new Field.Number(2);
    }

    interface BranchForget {
        Field.Message XID = new Field.Message(1);
    }

    interface BranchEnd {
        Field.Message XID = new Field.Message(1);
    }

    interface BranchJoin {
        Field.Message XID = new Field.Message(1);
    }

    interface StopWaiting {
        Field.Number REQUEST = new Field.Number(1);
    }

    interface Anchor {
        Field.Number SLOT = new Field.Number(1);
        Field.Text TOKEN = new Field.Text(2);
    }

    interface Enlist {
        Field.Text GTRID = new Field.Text(1);
        Field.Text RESOURCE = new Field.Text(2);
        Field.Number DEPENDENT = new Field.Number(3);
        Field.Number MARKER = new Field.Number(4);
        Field.Message ANCHOR = new Field.Message(5);
        Field.Flag SCRIPT = new Field.Flag(6);
        Field.Number LIMIT_MS = new Field.Number(7);
        Field.Flag ENDS_SESSION = new Field.Flag(8);
    }

    interface Resource {
        Field.Text NAME = new Field.Text(1);
        Field.Text KIND = new Field.Text(2);
        Field.Text ADDRESS = new Field.Text(3);
        Field.Bytes RESOURCE_ID = new Field.Bytes(4);
        Field.Text SCHEMA = new Field.Text(5);
        Field.Flag FOREIGN_KEYS = new Field.Flag(6);
        Field.Flag PASSWORDS_BOUND = new Field.Flag(7);
        Field.Flag PASSWORDS_VERIFIED = new Field.Flag(8);
    }

    interface SendRows {
        Field.Text RESOURCE = new Field.Text(1);
        Field.Number FIRST = new Field.Number(2);
        Field.Number LAST = new Field.Number(3);
    }

    interface Commit {
        Field.Text GTRID = new Field.Text(1);
        Field.Text PREPARED = new Field.Text(2);
        Field.Message MESSAGES = new Field.Message(3);
        Field.Message JOINING = new Field.Message(4);
        Field.Message SEND_ROWS = new Field.Message(5);
    }

    interface ReportOutcome {
        Field.Text GTRID = new Field.Text(1);
        Field.Flag COMMITTED = new Field.Flag(2);
        Field.Flag AHEAD = new Field.Flag(3);
        Field.Message BLAME = new Field.Message(4);
    }

    interface Rollback {
        Field.Text GTRID = new Field.Text(1);
        Field.Message BLAME = new Field.Message(2);
        Field.Flag AHEAD = new Field.Flag(3);
        Field.Flag BY_DEPENDENT = new Field.Flag(4);
    }

    interface AskOutcome {
        Field.Text GTRID = new Field.Text(1);
        Field.Number WAIT_MS = new Field.Number(2);
    }

    interface ExportTransaction {
        Field.Text GTRID = new Field.Text(1);
    }

    interface JoinTransaction {
        Field.Text TOKEN = new Field.Text(1);
    }

    interface FinishDependent {
        Field.Text GTRID = new Field.Text(1);
        Field.Number DEPENDENT = new Field.Number(2);
        Field.Text PREPARED = new Field.Text(3);
    }

    interface AwaitReached {
        Field.Text ID = new Field.Text(1);
        Field.Number WAIT_MS = new Field.Number(2);
    }

    interface Setting {
        Field.Text NAME = new Field.Text(1);
        Field.Text VALUE = new Field.Text(2);
    }

    interface SetQueue {
        Field.Text NAME = new Field.Text(1);
        Field.Message SETTINGS = new Field.Message(2);
        Field.Flag CREATE = new Field.Flag(3);
        Field.Flag TRIM_JOURNAL = new Field.Flag(4);
    }

    interface AskRoom {
        Field.Text QUEUE = new Field.Text(1);
        Field.Number MESSAGES = new Field.Number(2);
        Field.Number BYTES = new Field.Number(3);
        Field.Number WAIT_MS = new Field.Number(4);
    }

    interface MoveMessage {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Text ID = new Field.Text(2);
        Field.Message KEY = new Field.Message(3);
        Field.Text QUEUE = new Field.Text(4);
        Field.Text REJECTED = new Field.Text(5);
    }

    interface PeekBack {
        Field.Text QUEUE = new Field.Text(1);
        Field.Message BEFORE = new Field.Message(2);
        Field.Number LIMIT = new Field.Number(3);
        Field.Number BODY_BYTES = new Field.Number(4);
        Field.Flag HELD = new Field.Flag(5);
    }

    interface ReceiveAt {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Message PLACE = new Field.Message(3);
    }

    interface CancelMessage {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Text ID = new Field.Text(3);
    }

    interface ReceiveMany {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Number WAIT_MS = new Field.Number(3);
        Field.Message BEGIN = new Field.Message(4);
        Field.Number MAX = new Field.Number(5);
        Field.Bytes ORDER_KEY = new Field.Bytes(6);
        Field.Number TRANSACTIONS = new Field.Number(8);
        Field.Number BYTES_MAX = new Field.Number(9);
        Field.Text SELECTOR = new Field.Text(10);
        Field.Number IDS_PER_MESSAGE = new Field.Number(11);
        Field.Flag PASSES_FAILED = new Field.Flag(12);
    }

    interface PeekNext {
        Field.Text QUEUE = new Field.Text(1);
        Field.Message AFTER = new Field.Message(2);
        Field.Flag HELD = new Field.Flag(3);
        Field.Number WAIT_MS = new Field.Number(4);
        Field.Flag IN_ORDER = new Field.Flag(5);
    }

    interface CreateTemporaryQueue {
        Field.Message SETTINGS = new Field.Message(1);
    }

    interface SendReply {
        Field.Message TRANSACTION = new Field.Message(1);
        Field.Text REQUEST_ID = new Field.Text(2);
        Field.Message REQUEST_KEY = new Field.Message(3);
        Field.Message MESSAGE = new Field.Message(4);
    }

    interface Subscribe {
        Field.Text TOPIC = new Field.Text(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Text CONDITIONS = new Field.Text(3);
        Field.Flag ON_DEMAND = new Field.Flag(4);
    }

    interface Unsubscribe {
        Field.Text TOPIC = new Field.Text(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Text CONDITIONS = new Field.Text(3);
    }

    interface ListSubscriptions {
        Field.Text QUEUE = new Field.Text(1);
        Field.Number AFTER = new Field.Number(2);
    }

    interface FindQueues {
        Field.Text TEXT = new Field.Text(1);
        Field.Text TYPE = new Field.Text(2);
        Field.Text SITE = new Field.Text(3);
        Field.Text MACHINE = new Field.Text(4);
        Field.Text AFTER = new Field.Text(5);
        Field.Number LIMIT = new Field.Number(6);
    }

    interface ShowRecipient {
        Field.Text QUEUE = new Field.Text(1);
    }

    interface ListSigningKeys {
        Field.Text ID = new Field.Text(1);
    }

    interface CheckMarker {
        Field.Text GTRID = new Field.Text(1);
        Field.Flag PROBES = new Field.Flag(2);
    }

    interface RenewToken {
        Field.Text TOKEN = new Field.Text(1);
    }

    interface Classify {
        Field.Message BLAME = new Field.Message(1);
    }

    interface Request {
        Field.Message HELLO = new Field.Message(1);
        Field.Message KEEP_ALIVE = new Field.Message(2);
        Field.Message DELETE_QUEUE = new Field.Message(11);
        Field.Message PURGE_QUEUE = new Field.Message(12);
        Field.Message LIST_QUEUES = new Field.Message(13);
        Field.Message SHOW_QUEUE = new Field.Message(14);
        Field.Message SEND = new Field.Message(20);
        Field.Message STAGE_BODY = new Field.Message(21);
        Field.Message SHOW_PRODUCER = new Field.Message(22);
        Field.Message RECEIVE = new Field.Message(23);
        Field.Message PEEK = new Field.Message(24);
        Field.Message READ_BODY = new Field.Message(25);
        Field.Message OPEN_EXCLUSIVE = new Field.Message(26);
        Field.Message CLOSE_EXCLUSIVE = new Field.Message(27);
        Field.Message BRANCH_START = new Field.Message(30);
        Field.Message BRANCH_PREPARE = new Field.Message(31);
        Field.Message BRANCH_COMMIT = new Field.Message(32);
        Field.Message BRANCH_ROLLBACK = new Field.Message(33);
        Field.Message BRANCH_RECOVER = new Field.Message(34);
        Field.Message BRANCH_FORGET = new Field.Message(35);
        Field.Message BRANCH_END = new Field.Message(36);
        Field.Message BRANCH_JOIN = new Field.Message(37);
        Field.Message STOP_WAITING = new Field.Message(38);
        Field.Message BEGIN = new Field.Message(50);
        Field.Message ENLIST = new Field.Message(51);
        Field.Message COMMIT = new Field.Message(52);
        Field.Message REPORT_OUTCOME = new Field.Message(53);
        Field.Message ROLLBACK = new Field.Message(54);
        Field.Message ASK_OUTCOME = new Field.Message(55);
        Field.Message EXPORT_TRANSACTION = new Field.Message(56);
        Field.Message JOIN_TRANSACTION = new Field.Message(57);
        Field.Message FINISH_DEPENDENT = new Field.Message(58);
        Field.Message AWAIT_REACHED = new Field.Message(88);
        Field.Message SET_QUEUE = new Field.Message(100);
        Field.Message ASK_ROOM = new Field.Message(101);
        Field.Message MOVE_MESSAGE = new Field.Message(102);
        Field.Message PEEK_BACK = new Field.Message(106);
        Field.Message RECEIVE_AT = new Field.Message(107);
        Field.Message CANCEL_MESSAGE = new Field.Message(108);
        Field.Message RECEIVE_MANY = new Field.Message(111);
        Field.Message PEEK_NEXT = new Field.Message(113);
        Field.Message CREATE_TEMPORARY_QUEUE = new Field.Message(114);
        Field.Message SEND_REPLY = new Field.Message(115);
        Field.Message SUBSCRIBE = new Field.Message(116);
        Field.Message UNSUBSCRIBE = new Field.Message(117);
        Field.Message LIST_SUBSCRIPTIONS = new Field.Message(118);
        Field.Message RESUBSCRIBE = new Field.Message(119);
        Field.Message FIND_QUEUES = new Field.Message(152);
        Field.Message SHOW_RECIPIENT = new Field.Message(170);
        Field.Message LIST_SIGNING_KEYS = new Field.Message(171);
        Field.Message CHECK_MARKER = new Field.Message(262);
        Field.Message RENEW_TOKEN = new Field.Message(291);
        Field.Message CLASSIFY = new Field.Message(400);
    }

    interface ClientFrame {
        Field.Number ID = new Field.Number(1);
        Field.Message REQUEST = new Field.Message(2);
    }

    interface ClientFrames {
        Field.Message FRAMES = new Field.Message(1);
    }

    interface Refusal {
        Field.Number CODE = new Field.Number(1);
        Field.Text TEXT = new Field.Text(2);
        Field.Number EXPECTED = new Field.Number(3);
    }

    interface Done {
        Field.Text NOTES = new Field.Text(1);
    }

    interface Welcome {
        Field.Number VERSION = new Field.Number(1);
        Field.Bytes MANAGER_ID = new Field.Bytes(2);
        Field.Number STAGING_WINDOW = new Field.Number(3);
        Field.Number KEEP_ALIVE_MS = new Field.Number(4);
        Field.Text MEMBERS = new Field.Text(5);
        Field.Text LEADER = new Field.Text(6);
        Field.Number HEARTBEAT_MS = new Field.Number(7);
        Field.Text NAME = new Field.Text(8);
    }

    interface Retry {
        Field.Text ERROR = new Field.Text(1);
        Field.Number FAILURES = new Field.Number(2);
        Field.Number NEXT_TRY_AT_MS = new Field.Number(3);
    }

    interface Queue {
        Field.Text NAME = new Field.Text(1);
        Field.Number MESSAGES = new Field.Number(2);
        Field.Number BYTES = new Field.Number(3);
        Field.Number LOCKED = new Field.Number(4);
        Field.Number IN_DOUBT = new Field.Number(5);
        Field.Number MAX_ATTEMPTS = new Field.Number(6);
        Field.Number MAX_ABANDONED = new Field.Number(7);
        Field.Number CREATED_AT_MS = new Field.Number(8);
        Field.Number WAITING_RECEIVES = new Field.Number(9);
        Field.Flag EXCLUSIVE_READER = new Field.Flag(10);
        Field.Message SETTINGS = new Field.Message(11);
        Field.Number MODIFIED_AT_MS = new Field.Number(12);
        Field.Number ARRIVED = new Field.Number(13);
        Field.Number OLDEST_AT_MS = new Field.Number(14);
        Field.Flag FULL = new Field.Flag(15);
        Field.Number SCHEDULED = new Field.Number(16);
        Field.Number JOURNALED = new Field.Number(17);
        Field.Flag TEMPORARY = new Field.Flag(20);
        Field.Number FAILURES = new Field.Number(21);
        Field.Number UNMATCHED = new Field.Number(22);
        Field.Text RETRYING_ID = new Field.Text(23);
        Field.Message RETRYING = new Field.Message(24);
        Field.Text EXTENT = new Field.Text(25);
    }

    interface Queues {
        Field.Message QUEUES = new Field.Message(1);
    }

    interface Purged {
        Field.Number REMOVED = new Field.Number(1);
        Field.Number ON_THEIR_WAY = new Field.Number(2);
    }

    interface MessageIds {
        Field.Text FIRST = new Field.Text(1);
        Field.Number COUNT = new Field.Number(2);
    }

    interface Sent {
        Field.Message IDS = new Field.Message(1);
        Field.Flag REPEATED_SEND = new Field.Flag(2);
    }

    interface Staged {
        Field.Number BODY = new Field.Number(1);
    }

    interface Producer {
        Field.Flag KNOWN = new Field.Flag(1);
        Field.Number EPOCH = new Field.Number(2);
        Field.Number NEXT = new Field.Number(3);
        Field.Number MARK = new Field.Number(4);
    }

    interface DeadLetter {
        Field.Text QUEUE = new Field.Text(1);
        Field.Text REASON = new Field.Text(2);
        Field.Text ERROR = new Field.Text(3);
        Field.Number DEAD_AT_MS = new Field.Number(4);
    }

    interface Begun {
        Field.Text GTRID = new Field.Text(1);
        Field.Number DEADLINE_MS = new Field.Number(2);
        Field.Flag HELD = new Field.Flag(3);
    }

    interface Received {
        Field.Text QUEUE = new Field.Text(1);
        Field.Text ID = new Field.Text(2);
        Field.Message KEY = new Field.Message(3);
        Field.Message PROPERTIES = new Field.Message(4);
        Field.Bytes BODY = new Field.Bytes(5);
        Field.Number APART_BODY = new Field.Number(6);
        Field.Number BODY_LENGTH = new Field.Number(7);
        Field.Number ATTEMPTS = new Field.Number(8);
        Field.Number ABANDONED = new Field.Number(9);
        Field.Number SENT_AT_MS = new Field.Number(10);
        Field.Number ARRIVED_AT_MS = new Field.Number(11);
        Field.Message DEAD_LETTER = new Field.Message(12);
        Field.Message BEGUN = new Field.Message(13);
        Field.Number DELIVER_AT_MS = new Field.Number(14);
        Field.Text HELD_BY = new Field.Text(15);
        Field.Number RECEIVED_AT_MS = new Field.Number(16);
        Field.Text TRANSACTION = new Field.Text(17);
        Field.Text ORDER_KEY = new Field.Text(18);
        Field.Message OPTIONS = new Field.Message(19);
        Field.Text ACKNOWLEDGMENT_CLASS = new Field.Text(20);
        Field.Number CLASS_NUMBER = new Field.Number(21);
        Field.Text TOPIC = new Field.Text(22);
        Field.Number DELIVERIES = new Field.Number(23);
        Field.Flag MAYBE_REDELIVERED = new Field.Flag(24);
        Field.Message RETRY = new Field.Message(25);
        Field.Message FOLLOWS = new Field.Message(26);
        Field.Number OLD_RANK = new Field.Number(27);
    }

    interface NoMessage {
        Field.Text HELD_UP = new Field.Text(1);
    }

    interface Peeked {
        Field.Message MESSAGES = new Field.Message(1);
        Field.Message SEARCHED = new Field.Message(2);
    }

    interface BodyPart {
        Field.Bytes BYTES = new Field.Bytes(1);
    }

    interface Voted {
        Field.Number VOTE = new Field.Number(1);
    }

    interface Branches {
        Field.Message XIDS = new Field.Message(1);
    }

    interface Script {
        Field.Text SETTINGS = new Field.Text(1);
        Field.Text BEGIN = new Field.Text(2);
        Field.Text OPEN = new Field.Text(3);
        Field.Text MARK = new Field.Text(4);
        Field.Text CLOSE = new Field.Text(5);
        Field.Text COMMIT = new Field.Text(6);
        Field.Text UNDO = new Field.Text(7);
        Field.Text ROLL_BACK = new Field.Text(8);
        Field.Text ABORT = new Field.Text(9);
        Field.Text FIND_MARK = new Field.Text(10);
        Field.Text REQUIRE_IDLE = new Field.Text(11);
        Field.Flag XA = new Field.Flag(12);
        Field.Number STATEMENT_BYTES_MAX = new Field.Number(13);
        Field.Text SEND = new Field.Text(14);
    }

    interface Enlisted {
        Field.Message XID = new Field.Message(1);
        Field.Message RESOURCE = new Field.Message(2);
        Field.Text SQL = new Field.Text(3);
        Field.Text PROBE = new Field.Text(4);
        Field.Flag NEEDS_CLOSING = new Field.Flag(5);
        Field.Text OUTAGE_ERRORS = new Field.Text(6);
        Field.Text MESSAGE_ERRORS = new Field.Text(7);
        Field.Message SCRIPT = new Field.Message(8);
        Field.Message SCRIPT_WITHOUT_XA = new Field.Message(9);
    }

    interface Go {
        Field.Flag VERIFIES = new Field.Flag(1);
        Field.Text SQL = new Field.Text(2);
    }

    interface TransactionBranch {
        Field.Text RESOURCE = new Field.Text(1);
        Field.Text STATE = new Field.Text(2);
        Field.Text ERROR = new Field.Text(3);
        Field.Number HEURISTIC = new Field.Number(4);
    }

    interface TransactionOutcome {
        Field.Number KIND = new Field.Number(1);
        Field.Text REASON = new Field.Text(2);
        Field.Number HEURISTIC = new Field.Number(3);
        Field.Message UNTOLD = new Field.Message(4);
        Field.Flag DATABASE_OPEN = new Field.Flag(5);
        Field.Flag ROWS_STORED = new Field.Flag(6);
        Field.Message BLAME = new Field.Message(7);
        Field.Flag DELAYED = new Field.Flag(8);
        Field.Flag RETRYABLE = new Field.Flag(9);
        Field.Flag CONFLICT = new Field.Flag(10);
        Field.Flag ENDED_BY_PROGRAM = new Field.Flag(11);
        Field.Text ADVICE = new Field.Text(12);
    }

    interface Exported {
        Field.Text TOKEN = new Field.Text(1);
    }

    interface JoinedTransaction {
        Field.Text GTRID = new Field.Text(1);
        Field.Number DEPENDENT = new Field.Number(2);
        Field.Number REMAINING_MS = new Field.Number(3);
    }

    interface Reached {
        Field.Flag PENDING = new Field.Flag(1);
        Field.Text FAILURE = new Field.Text(2);
        Field.Text TEXT = new Field.Text(3);
    }

    interface ReceivedMany {
        Field.Message MESSAGES = new Field.Message(1);
        Field.Message BEGUN = new Field.Message(2);
        Field.Message RESERVED_IDS = new Field.Message(3);
    }

    interface TemporaryQueue {
        Field.Text NAME = new Field.Text(1);
    }

    interface Filter {
        Field.Text CONDITIONS = new Field.Text(1);
    }

    interface Subscription {
        Field.Text TOPIC = new Field.Text(1);
        Field.Text QUEUE = new Field.Text(2);
        Field.Message FILTERS = new Field.Message(3);
        Field.Text USER = new Field.Text(4);
        Field.Text STATE = new Field.Text(5);
        Field.Flag ON_DEMAND = new Field.Flag(6);
    }

    interface Subscriptions {
        Field.Message SUBSCRIPTIONS = new Field.Message(1);
        Field.Number NEXT = new Field.Number(2);
    }

    interface PublicQueue {
        Field.Text NAME = new Field.Text(1);
        Field.Text MACHINE = new Field.Text(2);
        Field.Bytes MANAGER_ID = new Field.Bytes(3);
        Field.Text SITE = new Field.Text(4);
        Field.Text LABEL = new Field.Text(5);
        Field.Text TYPE = new Field.Text(6);
        Field.Signed BASE_PRIORITY = new Field.Signed(7);
        Field.Bytes RECIPIENT = new Field.Bytes(8);
    }

    interface PublicQueues {
        Field.Message QUEUES = new Field.Message(1);
        Field.Text NEXT = new Field.Text(2);
    }

    interface Recipient {
        Field.Bytes PUBLIC_KEY = new Field.Bytes(1);
        Field.Flag TOPIC = new Field.Flag(2);
        Field.Text ORDER = new Field.Text(3);
        Field.Flag HAS_SUBSCRIBERS = new Field.Flag(4);
    }

    interface SigningKey {
        Field.Text ID = new Field.Text(1);
        Field.Text USER = new Field.Text(2);
        Field.Bytes PUBLIC_KEY = new Field.Bytes(3);
        Field.Number ENDED_AT_MS = new Field.Number(4);
    }

    interface SigningKeys {
        Field.Message KEYS = new Field.Message(1);
        Field.Number AS_OF_MS = new Field.Number(2);
    }

    interface ReceivedAhead {
        Field.Message TRANSACTIONS = new Field.Message(1);
    }

    interface MarkerOpen {
        Field.Text SQL = new Field.Text(1);
    }

    interface Reply {
        Field.Message REFUSAL = new Field.Message(1);
        Field.Message DONE = new Field.Message(2);
        Field.Message WELCOME = new Field.Message(3);
        Field.Message QUEUES = new Field.Message(10);
        Field.Message PURGED = new Field.Message(12);
        Field.Message SENT = new Field.Message(20);
        Field.Message STAGED = new Field.Message(21);
        Field.Message PRODUCER = new Field.Message(22);
        Field.Message RECEIVED = new Field.Message(23);
        Field.Message NO_MESSAGE = new Field.Message(24);
        Field.Message PEEKED = new Field.Message(25);
        Field.Message BODY_PART = new Field.Message(26);
        Field.Message VOTED = new Field.Message(31);
        Field.Message BRANCHES = new Field.Message(34);
        Field.Message BEGUN = new Field.Message(50);
        Field.Message ENLISTED = new Field.Message(51);
        Field.Message GO = new Field.Message(52);
        Field.Message OUTCOME = new Field.Message(53);
        Field.Message EXPORTED = new Field.Message(56);
        Field.Message JOINED_TRANSACTION = new Field.Message(57);
        Field.Message REACHED = new Field.Message(88);
        Field.Message RECEIVED_MANY = new Field.Message(111);
        Field.Message TEMPORARY_QUEUE = new Field.Message(114);
        Field.Message SUBSCRIPTIONS = new Field.Message(118);
        Field.Message PUBLIC_QUEUES = new Field.Message(152);
        Field.Message RECIPIENT = new Field.Message(170);
        Field.Message SIGNING_KEYS = new Field.Message(171);
        Field.Message RECEIVED_AHEAD = new Field.Message(261);
        Field.Message MARKER_OPEN = new Field.Message(262);
    }

    interface ServerFrame {
        Field.Number ID = new Field.Number(1);
        Field.Message REPLY = new Field.Message(2);
    }

    interface ServerFrames {
        Field.Message FRAMES = new Field.Message(1);
    }

    interface BlameKind {
        int NONE = 0;
        int MESSAGE = 1;
        int REJECT = 2;
        int UNKNOWN = 3;
        int OUTAGE = 4;
    }

    interface DatabaseErrorCondition {
        int ANSWERED = 0;
        int CONNECTION = 1;
        int TIMEOUT = 2;
        int BAD_VALUE = 3;
        int OVERSIZED = 4;
        int CONFLICT = 5;
        int SCHEMA = 6;
    }

    interface DatabaseErrorStep {
        int WORK = 0;
        int OPEN = 1;
        int CLOSE = 2;
        int COMMIT = 3;
        int ROLL_BACK = 4;
    }

    interface EnlistMarker {
        int LAST = 0;
        int JOINED = 1;
        int WITHIN = 2;
    }

    interface RefusalCode {
        int UNSPECIFIED = 0;
        int INVALID = 1;
        int QUEUE_NOT_FOUND = 2;
        int QUEUE_EXISTS = 3;
        int SHARING_VIOLATION = 4;
        int TRANSACTION_NOT_ACTIVE = 5;
        int ROLLED_BACK = 6;
        int DUPLICATE_XID = 7;
        int TOO_MUCH = 8;
        int NO_SPACE = 9;
        int IN_DOUBT = 10;
        int PRODUCER_FENCED = 11;
        int PRODUCER_GAP = 12;
        int PRODUCER_UNKNOWN = 13;
        int NOT_FOUND = 14;
        int RESOURCE = 15;
        int COMMIT_UNDER_WAY = 16;
        int DATABASE_DISAGREES = 17;
        int UNKNOWN = 18;
        int NOT_LEADER = 19;
        int STOPPING = 20;
        int NOT_HERE = 21;
        int PRODUCER_DIVERGED = 22;
        int QUEUE_FULL = 23;
        int TOO_LARGE = 24;
        int CLOSED = 25;
        int ID_USED = 26;
        int NO_DIRECTORY = 45;
        int NOT_FOUNDER = 46;
        int DIRECTORY_CONFLICT = 47;
        int JOIN_FAILED = 48;
        int ACCESS_DENIED = 60;
        int BAD_SIGNATURE = 64;
        int BAD_ENCRYPTION = 65;
        int HEURISTIC_COMMIT = 70;
        int HEURISTIC_ROLLBACK = 71;
        int TOKEN_INVALID = 72;
        int MARKER_ABSENT = 73;
        int SELECTOR_INVALID = 74;
    }

    interface PrepareVote {
        int UNSPECIFIED = 0;
        int COMMIT = 1;
        int READ_ONLY = 2;
        int ROLLBACK = 3;
    }

    interface TransactionOutcomeKind {
        int UNDECIDED = 0;
        int COMMITTED = 1;
        int ROLLED_BACK = 2;
        int HEURISTIC = 3;
        int FORGOTTEN = 4;
    }

    interface Heuristic {
        int NONE = 0;
        int COMMIT = 1;
        int ROLLBACK = 2;
        int MIXED = 3;
        int HAZARD = 4;
    }
}
