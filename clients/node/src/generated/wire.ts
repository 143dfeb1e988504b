// Generated from handfast.proto by: UPDATE=1 cargo test -p handfast-generator
// Digest of its definitions: 5604eb0da42ee0ea20258e176b0d52db7495140c43d4d3e36f2fcc31400c6fdf

export interface Hello {
  version: number;
  client: string;
  strictSelectors: boolean;
}

export interface KeepAlive {
}

export interface DeleteQueue {
  name: string;
  discard: boolean;
  journal: boolean;
}

export interface PurgeQueue {
  name: string;
  toDeadLetter: boolean;
  within?: string;
}

export interface ListQueues {
}

export interface ShowQueue {
  name: string;
}

export interface Xid {
  formatId: number;
  gtrid: Buffer;
  bqual: Buffer;
}

export interface Transaction {
  gtrid?: string;
  xid?: Xid;
}

export interface ProducerSequence {
  producer: string;
  epoch: bigint;
  sequence: bigint;
  mark: bigint;
}

export interface Header {
  name: string;
  value: Buffer;
}

export interface Properties {
  label: string;
  correlationId: Buffer;
  responseQueue: string;
  priority?: number;
  timeToBeReceivedMs?: number;
  dropExpired: boolean;
  extension: Header[];
}

export interface TransactionBoundary {
  transaction: number;
  isFirst: boolean;
  isLast: boolean;
}

export interface DeliveryOptions {
  acknowledge: number;
  acknowledgeTo: string;
  timeToReachQueueMs?: number;
  journal: boolean;
  deadLetterAtSource: boolean;
  awaitReached: boolean;
  traceTo: string;
  acknowledgeBody: boolean;
  boundary?: TransactionBoundary;
  rejected?: string;
}

export interface NewMessage {
  queue: string;
  properties?: Properties;
  body?: Buffer;
  stagedBody?: bigint;
  deliverAfterMs?: number;
  deliverAtMs?: number;
  orderKey: string;
  options?: DeliveryOptions;
  reservedId: string;
  sendRow: number;
}

export interface Send {
  transaction?: Transaction;
  producer?: ProducerSequence;
  messages: NewMessage[];
  line: number;
  once: string;
  express: boolean;
}

export interface StageBody {
  body: bigint;
  bytes: Buffer;
  rejected: boolean;
}

export interface ShowProducer {
  producer: string;
}

export interface Begin {
  timeoutMs: number;
  after: string;
  hold: boolean;
}

export interface Receive {
  transaction?: Transaction;
  queue: string;
  waitMs: number;
  begin?: Begin;
  passesFailed: boolean;
}

export interface MessageKey {
  queue: number;
  band: number;
  sequence: bigint;
}

export interface Peek {
  queue: string;
  after?: MessageKey;
  limit: number;
  bodyBytes: number;
  held: boolean;
  selector: string;
}

export interface ReadBody {
  body: bigint;
  part: number;
}

export interface OpenExclusive {
  queue: string;
  waitMs: number;
}

export interface CloseExclusive {
  queue: string;
}

export interface BranchStart {
  xid?: Xid;
  timeoutMs: number;
}

export interface DatabaseError {
  condition: number;
  database: string;
  resource: string;
  sqlstate: string;
  number: string;
  routine: string;
  message: string;
  step: number;
  withheld: boolean;
}

export interface Blame {
  kind: number;
  error: string;
  retryAfterMs?: number;
  causes: DatabaseError[];
  dropped: boolean;
}

export interface BranchRollback {
  xid?: Xid;
  blame?: Blame;
}

export interface BranchEnd {
  xid?: Xid;
}

export interface StopWaiting {
  request: number;
}

export interface ShowDeadLetter {
  id: string;
}

export interface ReturnDeadLetters {
  ids: string[];
  to?: string;
}

export interface Anchor {
  slot: number;
  token: string;
}

export interface Enlist {
  gtrid: string;
  resource: string;
  dependent: number;
  marker: number;
  anchor?: Anchor;
  script: boolean;
  limitMs: number;
  endsSession: boolean;
}

export interface Resource {
  name: string;
  kind: string;
  address: string;
  resourceId: Buffer;
  schema: string;
  foreignKeys?: boolean;
  passwordsBound: boolean;
  passwordsVerified: boolean;
}

export interface SendRows {
  resource: string;
  first: number;
  last: number;
}

export interface Commit {
  gtrid: string;
  prepared: string[];
  messages: NewMessage[];
  joining?: Resource;
  sendRows: SendRows[];
}

export interface ReportOutcome {
  gtrid: string;
  committed: boolean;
  ahead: boolean;
  blame?: Blame;
}

export interface Rollback {
  gtrid: string;
  blame?: Blame;
  ahead: boolean;
  byDependent: boolean;
}

export interface AskOutcome {
  gtrid: string;
  waitMs: number;
}

export interface ExportTransaction {
  gtrid: string;
}

export interface JoinTransaction {
  token: string;
}

export interface FinishDependent {
  gtrid: string;
  dependent: number;
  prepared: string[];
}

export interface AwaitReached {
  id: string;
  waitMs: number;
}

export interface ListMembers {
}

export interface Setting {
  name: string;
  value: string;
}

export interface SetQueue {
  name: string;
  settings: Setting[];
  create: boolean;
  trimJournal: boolean;
}

export interface AskRoom {
  queue: string;
  messages: number;
  bytes: number;
  waitMs: number;
}

export interface MoveMessage {
  transaction?: Transaction;
  id: string;
  key?: MessageKey;
  queue?: string;
  rejected?: string;
}

export interface PeekBack {
  queue: string;
  before?: MessageKey;
  limit: number;
  bodyBytes: number;
  held: boolean;
}

export interface ReceiveAt {
  transaction?: Transaction;
  queue: string;
  place?: MessageKey;
}

export interface CancelMessage {
  transaction?: Transaction;
  queue: string;
  id: string;
}

export interface ReceiveMany {
  transaction?: Transaction;
  queue: string;
  waitMs: number;
  begin?: Begin;
  max: number;
  orderKey: Buffer;
  transactions: number;
  bytesMax: number;
  selector: string;
  idsPerMessage: number;
  passesFailed: boolean;
}

export interface ListKeys {
  queue: string;
  blocked: boolean;
  after?: bigint;
  limit: number;
}

export interface PeekNext {
  queue: string;
  after?: MessageKey;
  held: boolean;
  waitMs: number;
  inOrder: boolean;
}

export interface CreateTemporaryQueue {
  settings: Setting[];
}

export interface SendReply {
  transaction?: Transaction;
  requestId: string;
  requestKey?: MessageKey;
  message?: NewMessage;
}

export interface Subscribe {
  topic: string;
  queue: string;
  conditions: string[];
  onDemand: boolean;
}

export interface Unsubscribe {
  topic: string;
  queue: string;
  conditions: string[];
}

export interface ListSubscriptions {
  queue: string;
  after: bigint;
}

export interface FindQueues {
  text: string;
  type?: string;
  site?: string;
  machine?: string;
  after?: string;
  limit: number;
}

export interface ShowRecipient {
  queue: string;
}

export interface ListSigningKeys {
  id: string;
}

export interface ListAnchors {
}

export interface CheckMarker {
  gtrid: string;
  probes: boolean;
}

export interface RenewToken {
  token: string;
}

export interface Classify {
  blame?: Blame;
}

export interface Request {
  hello?: Hello;
  keepAlive?: KeepAlive;
  deleteQueue?: DeleteQueue;
  purgeQueue?: PurgeQueue;
  listQueues?: ListQueues;
  showQueue?: ShowQueue;
  send?: Send;
  stageBody?: StageBody;
  showProducer?: ShowProducer;
  receive?: Receive;
  peek?: Peek;
  readBody?: ReadBody;
  openExclusive?: OpenExclusive;
  closeExclusive?: CloseExclusive;
  branchStart?: BranchStart;
  branchRollback?: BranchRollback;
  branchEnd?: BranchEnd;
  stopWaiting?: StopWaiting;
  showDeadLetter?: ShowDeadLetter;
  returnDeadLetters?: ReturnDeadLetters;
  begin?: Begin;
  enlist?: Enlist;
  commit?: Commit;
  reportOutcome?: ReportOutcome;
  rollback?: Rollback;
  askOutcome?: AskOutcome;
  exportTransaction?: ExportTransaction;
  joinTransaction?: JoinTransaction;
  finishDependent?: FinishDependent;
  awaitReached?: AwaitReached;
  listMembers?: ListMembers;
  setQueue?: SetQueue;
  askRoom?: AskRoom;
  moveMessage?: MoveMessage;
  peekBack?: PeekBack;
  receiveAt?: ReceiveAt;
  cancelMessage?: CancelMessage;
  receiveMany?: ReceiveMany;
  listKeys?: ListKeys;
  peekNext?: PeekNext;
  createTemporaryQueue?: CreateTemporaryQueue;
  sendReply?: SendReply;
  subscribe?: Subscribe;
  unsubscribe?: Unsubscribe;
  listSubscriptions?: ListSubscriptions;
  findQueues?: FindQueues;
  showRecipient?: ShowRecipient;
  listSigningKeys?: ListSigningKeys;
  listAnchors?: ListAnchors;
  checkMarker?: CheckMarker;
  renewToken?: RenewToken;
  classify?: Classify;
}

export interface ClientFrame {
  id: number;
  request?: Request;
}

export interface ClientFrames {
  frames: ClientFrame[];
}

export interface Refusal {
  code: number;
  text: string;
  expected: number;
}

export interface Done {
  notes: string[];
}

export interface Welcome {
  version: number;
  managerId: Buffer;
  stagingWindow: number;
  keepAliveMs: number;
  members: string[];
  leader: string;
  heartbeatMs: number;
  name: string;
}

export interface Retry {
  error: string;
  failures: number;
  nextTryAtMs?: number;
}

export interface Queue {
  name: string;
  messages: number;
  bytes: number;
  locked: number;
  inDoubt: number;
  maxAttempts: number;
  maxAbandoned: number;
  createdAtMs: number;
  waitingReceives: number;
  exclusiveReader: boolean;
  settings: Setting[];
  modifiedAtMs: number;
  arrived: number;
  oldestAtMs?: number;
  full: boolean;
  scheduled: number;
  journaled: number;
  temporary: boolean;
  failures: number;
  unmatched: number;
  retryingId: string;
  retrying?: Retry;
  extent: string;
}

export interface Queues {
  queues: Queue[];
}

export interface Purged {
  removed: number;
  onTheirWay: number;
}

export interface MessageIds {
  first: string;
  count: number;
}

export interface Sent {
  ids: MessageIds[];
  repeatedSend: boolean;
}

export interface Staged {
  body: bigint;
}

export interface Producer {
  known: boolean;
  epoch: bigint;
  next: bigint;
  mark: bigint;
}

export interface DeadLetter {
  queue: string;
  reason: string;
  error: string;
  deadAtMs: number;
}

export interface Begun {
  gtrid: string;
  deadlineMs: number;
  held: boolean;
}

export interface Received {
  queue: string;
  id: string;
  key?: MessageKey;
  properties?: Properties;
  body: Buffer;
  apartBody: bigint;
  bodyLength: number;
  attempts: number;
  abandoned: number;
  sentAtMs: number;
  arrivedAtMs: number;
  deadLetter?: DeadLetter;
  begun?: Begun;
  deliverAtMs?: number;
  heldBy: string;
  receivedAtMs?: number;
  transaction: string;
  orderKey: string;
  options?: DeliveryOptions;
  acknowledgmentClass: string;
  classNumber: number;
  topic: string;
  deliveries: number;
  maybeRedelivered: boolean;
  retry?: Retry;
  follows?: MessageKey;
  oldRank: number;
}

export interface NoMessage {
  heldUp: string;
}

export interface Peeked {
  messages: Received[];
  searched?: MessageKey;
}

export interface BodyPart {
  bytes: Buffer;
}

export interface Script {
  settings: string[];
  begin: string[];
  open: string[];
  mark: string[];
  close: string[];
  commit: string[];
  undo: string[];
  rollBack: string[];
  abort: string[];
  findMark: string[];
  requireIdle: string;
  xa: boolean;
  statementBytesMax: number;
  send: string[];
}

export interface Enlisted {
  xid?: Xid;
  resource?: Resource;
  sql: string[];
  probe: string;
  needsClosing: boolean;
  outageErrors: string[];
  messageErrors: string[];
  script?: Script;
  scriptWithoutXa?: Script;
}

export interface Go {
  verifies: boolean;
  sql: string[];
}

export interface TransactionBranch {
  resource: string;
  state: string;
  error: string;
  heuristic: number;
}

export interface TransactionOutcome {
  kind: number;
  reason: string;
  heuristic: number;
  untold: TransactionBranch[];
  databaseOpen: boolean;
  rowsStored: boolean;
  blame?: Blame;
  delayed: boolean;
  retryable: boolean;
  conflict: boolean;
  endedByProgram: boolean;
  advice: string;
}

export interface Exported {
  token: string;
}

export interface JoinedTransaction {
  gtrid: string;
  dependent: number;
  remainingMs: number;
}

export interface Reached {
  pending: boolean;
  failure: string;
  text: string;
}

export interface Member {
  name: string;
  address: string;
  role: string;
  state: string;
  behind: number;
  behindMs: number;
  version: string;
  problems: string[];
  url: string;
}

export interface Members {
  members: Member[];
  mayFail: number;
  hasLeader: boolean;
  summary: string;
}

export interface ReceivedMany {
  messages: Received[];
  begun?: Begun;
  reservedIds?: MessageIds;
}

export interface Key {
  key: Buffer;
  messages: number;
  sinceMs: number;
  heldBy?: string;
  inDoubt?: string;
  retryAtMs?: number;
}

export interface Keys {
  keys: Key[];
  next?: bigint;
}

export interface TemporaryQueue {
  name: string;
}

export interface Filter {
  conditions: string[];
}

export interface Subscription {
  topic: string;
  queue: string;
  filters: Filter[];
  user: string;
  state: string;
  onDemand: boolean;
}

export interface Subscriptions {
  subscriptions: Subscription[];
  next: bigint;
}

export interface PublicQueue {
  name: string;
  machine: string;
  managerId: Buffer;
  site: string;
  label: string;
  type: string;
  /** In the zigzag encoding of a signed number. */
  basePriority: number;
  recipient: Buffer;
}

export interface PublicQueues {
  queues: PublicQueue[];
  next?: string;
}

export interface Recipient {
  publicKey: Buffer;
  topic: boolean;
  order: string;
  hasSubscribers: boolean;
}

export interface SigningKey {
  id: string;
  user: string;
  publicKey: Buffer;
  endedAtMs?: number;
}

export interface SigningKeys {
  keys: SigningKey[];
  asOfMs: number;
}

export interface AnchorSql {
  resource: string;
  set: string;
  unset: string;
}

export interface Anchors {
  resources: AnchorSql[];
}

export interface ReceivedAhead {
  transactions: ReceivedMany[];
}

export interface MarkerOpen {
  sql: string[];
}

export interface Reply {
  refusal?: Refusal;
  done?: Done;
  welcome?: Welcome;
  queues?: Queues;
  purged?: Purged;
  sent?: Sent;
  staged?: Staged;
  producer?: Producer;
  received?: Received;
  noMessage?: NoMessage;
  peeked?: Peeked;
  bodyPart?: BodyPart;
  begun?: Begun;
  enlisted?: Enlisted;
  go?: Go;
  outcome?: TransactionOutcome;
  exported?: Exported;
  joinedTransaction?: JoinedTransaction;
  reached?: Reached;
  members?: Members;
  receivedMany?: ReceivedMany;
  keys?: Keys;
  temporaryQueue?: TemporaryQueue;
  subscriptions?: Subscriptions;
  publicQueues?: PublicQueues;
  recipient?: Recipient;
  signingKeys?: SigningKeys;
  anchors?: Anchors;
  receivedAhead?: ReceivedAhead;
  markerOpen?: MarkerOpen;
}

export interface ServerFrame {
  id: number;
  reply?: Reply;
}

export interface ServerFrames {
  frames: ServerFrame[];
}

export const BlameKind = {
  NONE: 0,
  MESSAGE: 1,
  REJECT: 2,
  UNKNOWN: 3,
  OUTAGE: 4,
} as const;

export const DatabaseErrorCondition = {
  ANSWERED: 0,
  CONNECTION: 1,
  TIMEOUT: 2,
  BAD_VALUE: 3,
  OVERSIZED: 4,
  CONFLICT: 5,
  SCHEMA: 6,
} as const;

export const DatabaseErrorStep = {
  WORK: 0,
  OPEN: 1,
  CLOSE: 2,
  COMMIT: 3,
  ROLL_BACK: 4,
} as const;

export const EnlistMarker = {
  LAST: 0,
  JOINED: 1,
  WITHIN: 2,
} as const;

export const RefusalCode = {
  UNSPECIFIED: 0,
  INVALID: 1,
  QUEUE_NOT_FOUND: 2,
  QUEUE_EXISTS: 3,
  SHARING_VIOLATION: 4,
  TRANSACTION_NOT_ACTIVE: 5,
  ROLLED_BACK: 6,
  DUPLICATE_XID: 7,
  TOO_MUCH: 8,
  NO_SPACE: 9,
  IN_DOUBT: 10,
  PRODUCER_FENCED: 11,
  PRODUCER_GAP: 12,
  PRODUCER_UNKNOWN: 13,
  NOT_FOUND: 14,
  RESOURCE: 15,
  COMMIT_UNDER_WAY: 16,
  DATABASE_DISAGREES: 17,
  UNKNOWN: 18,
  NOT_LEADER: 19,
  STOPPING: 20,
  NOT_HERE: 21,
  PRODUCER_DIVERGED: 22,
  QUEUE_FULL: 23,
  TOO_LARGE: 24,
  CLOSED: 25,
  ID_USED: 26,
  NO_DIRECTORY: 45,
  NOT_FOUNDER: 46,
  DIRECTORY_CONFLICT: 47,
  JOIN_FAILED: 48,
  ACCESS_DENIED: 60,
  BAD_SIGNATURE: 64,
  BAD_ENCRYPTION: 65,
  HEURISTIC_COMMIT: 70,
  HEURISTIC_ROLLBACK: 71,
  TOKEN_INVALID: 72,
  MARKER_ABSENT: 73,
  SELECTOR_INVALID: 74,
} as const;

export const TransactionOutcomeKind = {
  UNDECIDED: 0,
  COMMITTED: 1,
  ROLLED_BACK: 2,
  HEURISTIC: 3,
  FORGOTTEN: 4,
} as const;

export const Heuristic = {
  NONE: 0,
  COMMIT: 1,
  ROLLBACK: 2,
  MIXED: 3,
  HAZARD: 4,
} as const;

export const LAYOUTS: Record<string, [number: number, name: string, kind: string, presence: string][]> = {
  Hello: [
    [1, "version", "number", "plain"],
    [2, "client", "string", "plain"],
    [3, "strictSelectors", "boolean", "plain"],
  ],
  KeepAlive: [
  ],
  DeleteQueue: [
    [1, "name", "string", "plain"],
    [2, "discard", "boolean", "plain"],
    [3, "journal", "boolean", "plain"],
  ],
  PurgeQueue: [
    [1, "name", "string", "plain"],
    [2, "toDeadLetter", "boolean", "plain"],
    [3, "within", "string", "optional"],
  ],
  ListQueues: [
  ],
  ShowQueue: [
    [1, "name", "string", "plain"],
  ],
  Xid: [
    [1, "formatId", "number", "plain"],
    [2, "gtrid", "Buffer", "plain"],
    [3, "bqual", "Buffer", "plain"],
  ],
  Transaction: [
    [1, "gtrid", "string", "optional"],
    [2, "xid", "Xid", "optional"],
  ],
  ProducerSequence: [
    [1, "producer", "string", "plain"],
    [2, "epoch", "bigint", "plain"],
    [3, "sequence", "bigint", "plain"],
    [4, "mark", "bigint", "plain"],
  ],
  Header: [
    [1, "name", "string", "plain"],
    [2, "value", "Buffer", "plain"],
  ],
  Properties: [
    [1, "label", "string", "plain"],
    [2, "correlationId", "Buffer", "plain"],
    [3, "responseQueue", "string", "plain"],
    [4, "priority", "number", "optional"],
    [5, "timeToBeReceivedMs", "number", "optional"],
    [6, "dropExpired", "boolean", "plain"],
    [7, "extension", "Header", "repeated"],
  ],
  TransactionBoundary: [
    [1, "transaction", "number", "plain"],
    [2, "isFirst", "boolean", "plain"],
    [3, "isLast", "boolean", "plain"],
  ],
  DeliveryOptions: [
    [1, "acknowledge", "number", "plain"],
    [2, "acknowledgeTo", "string", "plain"],
    [3, "timeToReachQueueMs", "number", "optional"],
    [4, "journal", "boolean", "plain"],
    [5, "deadLetterAtSource", "boolean", "plain"],
    [6, "awaitReached", "boolean", "plain"],
    [7, "traceTo", "string", "plain"],
    [8, "acknowledgeBody", "boolean", "plain"],
    [9, "boundary", "TransactionBoundary", "optional"],
    [35, "rejected", "string", "optional"],
  ],
  NewMessage: [
    [1, "queue", "string", "plain"],
    [2, "properties", "Properties", "optional"],
    [3, "body", "Buffer", "optional"],
    [4, "stagedBody", "bigint", "optional"],
    [5, "deliverAfterMs", "number", "optional"],
    [6, "deliverAtMs", "number", "optional"],
    [7, "orderKey", "string", "plain"],
    [8, "options", "DeliveryOptions", "optional"],
    [9, "reservedId", "string", "plain"],
    [10, "sendRow", "number", "plain"],
  ],
  Send: [
    [1, "transaction", "Transaction", "optional"],
    [2, "producer", "ProducerSequence", "optional"],
    [3, "messages", "NewMessage", "repeated"],
    [4, "line", "number", "plain"],
    [5, "once", "string", "plain"],
    [6, "express", "boolean", "plain"],
  ],
  StageBody: [
    [1, "body", "bigint", "plain"],
    [2, "bytes", "Buffer", "plain"],
    [35, "rejected", "boolean", "plain"],
  ],
  ShowProducer: [
    [1, "producer", "string", "plain"],
  ],
  Begin: [
    [1, "timeoutMs", "number", "plain"],
    [2, "after", "string", "plain"],
    [3, "hold", "boolean", "plain"],
  ],
  Receive: [
    [1, "transaction", "Transaction", "optional"],
    [2, "queue", "string", "plain"],
    [3, "waitMs", "number", "plain"],
    [4, "begin", "Begin", "optional"],
    [6, "passesFailed", "boolean", "plain"],
  ],
  MessageKey: [
    [1, "queue", "number", "plain"],
    [2, "band", "number", "plain"],
    [3, "sequence", "bigint", "plain"],
  ],
  Peek: [
    [1, "queue", "string", "plain"],
    [2, "after", "MessageKey", "optional"],
    [3, "limit", "number", "plain"],
    [4, "bodyBytes", "number", "plain"],
    [5, "held", "boolean", "plain"],
    [6, "selector", "string", "plain"],
  ],
  ReadBody: [
    [1, "body", "bigint", "plain"],
    [2, "part", "number", "plain"],
  ],
  OpenExclusive: [
    [1, "queue", "string", "plain"],
    [2, "waitMs", "number", "plain"],
  ],
  CloseExclusive: [
    [1, "queue", "string", "plain"],
  ],
  BranchStart: [
    [1, "xid", "Xid", "optional"],
    [2, "timeoutMs", "number", "plain"],
  ],
  DatabaseError: [
    [1, "condition", "number", "plain"],
    [2, "database", "string", "plain"],
    [3, "resource", "string", "plain"],
    [4, "sqlstate", "string", "plain"],
    [5, "number", "string", "plain"],
    [6, "routine", "string", "plain"],
    [7, "message", "string", "plain"],
    [8, "step", "number", "plain"],
    [9, "withheld", "boolean", "plain"],
  ],
  Blame: [
    [1, "kind", "number", "plain"],
    [2, "error", "string", "plain"],
    [3, "retryAfterMs", "number", "optional"],
    [4, "causes", "DatabaseError", "repeated"],
    [5, "dropped", "boolean", "plain"],
  ],
  BranchRollback: [
    [1, "xid", "Xid", "optional"],
    [2, "blame", "Blame", "optional"],
  ],
  BranchEnd: [
    [1, "xid", "Xid", "optional"],
  ],
  StopWaiting: [
    [1, "request", "number", "plain"],
  ],
  ShowDeadLetter: [
    [1, "id", "string", "plain"],
  ],
  ReturnDeadLetters: [
    [1, "ids", "string", "repeated"],
    [2, "to", "string", "optional"],
  ],
  Anchor: [
    [1, "slot", "number", "plain"],
    [2, "token", "string", "plain"],
  ],
  Enlist: [
    [1, "gtrid", "string", "plain"],
    [2, "resource", "string", "plain"],
    [3, "dependent", "number", "plain"],
    [4, "marker", "number", "plain"],
    [5, "anchor", "Anchor", "optional"],
    [6, "script", "boolean", "plain"],
    [7, "limitMs", "number", "plain"],
    [8, "endsSession", "boolean", "plain"],
  ],
  Resource: [
    [1, "name", "string", "plain"],
    [2, "kind", "string", "plain"],
    [3, "address", "string", "plain"],
    [4, "resourceId", "Buffer", "plain"],
    [5, "schema", "string", "plain"],
    [6, "foreignKeys", "boolean", "optional"],
    [7, "passwordsBound", "boolean", "plain"],
    [8, "passwordsVerified", "boolean", "plain"],
  ],
  SendRows: [
    [1, "resource", "string", "plain"],
    [2, "first", "number", "plain"],
    [3, "last", "number", "plain"],
  ],
  Commit: [
    [1, "gtrid", "string", "plain"],
    [2, "prepared", "string", "repeated"],
    [3, "messages", "NewMessage", "repeated"],
    [4, "joining", "Resource", "optional"],
    [5, "sendRows", "SendRows", "repeated"],
  ],
  ReportOutcome: [
    [1, "gtrid", "string", "plain"],
    [2, "committed", "boolean", "plain"],
    [3, "ahead", "boolean", "plain"],
    [4, "blame", "Blame", "optional"],
  ],
  Rollback: [
    [1, "gtrid", "string", "plain"],
    [2, "blame", "Blame", "optional"],
    [3, "ahead", "boolean", "plain"],
    [4, "byDependent", "boolean", "plain"],
  ],
  AskOutcome: [
    [1, "gtrid", "string", "plain"],
    [2, "waitMs", "number", "plain"],
  ],
  ExportTransaction: [
    [1, "gtrid", "string", "plain"],
  ],
  JoinTransaction: [
    [1, "token", "string", "plain"],
  ],
  FinishDependent: [
    [1, "gtrid", "string", "plain"],
    [2, "dependent", "number", "plain"],
    [3, "prepared", "string", "repeated"],
  ],
  AwaitReached: [
    [1, "id", "string", "plain"],
    [2, "waitMs", "number", "plain"],
  ],
  ListMembers: [
  ],
  Setting: [
    [1, "name", "string", "plain"],
    [2, "value", "string", "plain"],
  ],
  SetQueue: [
    [1, "name", "string", "plain"],
    [2, "settings", "Setting", "repeated"],
    [3, "create", "boolean", "plain"],
    [4, "trimJournal", "boolean", "plain"],
  ],
  AskRoom: [
    [1, "queue", "string", "plain"],
    [2, "messages", "number", "plain"],
    [3, "bytes", "number", "plain"],
    [4, "waitMs", "number", "plain"],
  ],
  MoveMessage: [
    [1, "transaction", "Transaction", "optional"],
    [2, "id", "string", "plain"],
    [3, "key", "MessageKey", "optional"],
    [4, "queue", "string", "optional"],
    [5, "rejected", "string", "optional"],
  ],
  PeekBack: [
    [1, "queue", "string", "plain"],
    [2, "before", "MessageKey", "optional"],
    [3, "limit", "number", "plain"],
    [4, "bodyBytes", "number", "plain"],
    [5, "held", "boolean", "plain"],
  ],
  ReceiveAt: [
    [1, "transaction", "Transaction", "optional"],
    [2, "queue", "string", "plain"],
    [3, "place", "MessageKey", "optional"],
  ],
  CancelMessage: [
    [1, "transaction", "Transaction", "optional"],
    [2, "queue", "string", "plain"],
    [3, "id", "string", "plain"],
  ],
  ReceiveMany: [
    [1, "transaction", "Transaction", "optional"],
    [2, "queue", "string", "plain"],
    [3, "waitMs", "number", "plain"],
    [4, "begin", "Begin", "optional"],
    [5, "max", "number", "plain"],
    [6, "orderKey", "Buffer", "plain"],
    [8, "transactions", "number", "plain"],
    [9, "bytesMax", "number", "plain"],
    [10, "selector", "string", "plain"],
    [11, "idsPerMessage", "number", "plain"],
    [12, "passesFailed", "boolean", "plain"],
  ],
  ListKeys: [
    [1, "queue", "string", "plain"],
    [2, "blocked", "boolean", "plain"],
    [3, "after", "bigint", "optional"],
    [4, "limit", "number", "plain"],
  ],
  PeekNext: [
    [1, "queue", "string", "plain"],
    [2, "after", "MessageKey", "optional"],
    [3, "held", "boolean", "plain"],
    [4, "waitMs", "number", "plain"],
    [5, "inOrder", "boolean", "plain"],
  ],
  CreateTemporaryQueue: [
    [1, "settings", "Setting", "repeated"],
  ],
  SendReply: [
    [1, "transaction", "Transaction", "optional"],
    [2, "requestId", "string", "plain"],
    [3, "requestKey", "MessageKey", "optional"],
    [4, "message", "NewMessage", "optional"],
  ],
  Subscribe: [
    [1, "topic", "string", "plain"],
    [2, "queue", "string", "plain"],
    [3, "conditions", "string", "repeated"],
    [4, "onDemand", "boolean", "plain"],
  ],
  Unsubscribe: [
    [1, "topic", "string", "plain"],
    [2, "queue", "string", "plain"],
    [3, "conditions", "string", "repeated"],
  ],
  ListSubscriptions: [
    [1, "queue", "string", "plain"],
    [2, "after", "bigint", "plain"],
  ],
  FindQueues: [
    [1, "text", "string", "plain"],
    [2, "type", "string", "optional"],
    [3, "site", "string", "optional"],
    [4, "machine", "string", "optional"],
    [5, "after", "string", "optional"],
    [6, "limit", "number", "plain"],
  ],
  ShowRecipient: [
    [1, "queue", "string", "plain"],
  ],
  ListSigningKeys: [
    [1, "id", "string", "plain"],
  ],
  ListAnchors: [
  ],
  CheckMarker: [
    [1, "gtrid", "string", "plain"],
    [2, "probes", "boolean", "plain"],
  ],
  RenewToken: [
    [1, "token", "string", "plain"],
  ],
  Classify: [
    [1, "blame", "Blame", "optional"],
  ],
  Request: [
    [1, "hello", "Hello", "optional"],
    [2, "keepAlive", "KeepAlive", "optional"],
    [11, "deleteQueue", "DeleteQueue", "optional"],
    [12, "purgeQueue", "PurgeQueue", "optional"],
    [13, "listQueues", "ListQueues", "optional"],
    [14, "showQueue", "ShowQueue", "optional"],
    [20, "send", "Send", "optional"],
    [21, "stageBody", "StageBody", "optional"],
    [22, "showProducer", "ShowProducer", "optional"],
    [23, "receive", "Receive", "optional"],
    [24, "peek", "Peek", "optional"],
    [25, "readBody", "ReadBody", "optional"],
    [26, "openExclusive", "OpenExclusive", "optional"],
    [27, "closeExclusive", "CloseExclusive", "optional"],
    [30, "branchStart", "BranchStart", "optional"],
    [33, "branchRollback", "BranchRollback", "optional"],
    [36, "branchEnd", "BranchEnd", "optional"],
    [38, "stopWaiting", "StopWaiting", "optional"],
    [40, "showDeadLetter", "ShowDeadLetter", "optional"],
    [41, "returnDeadLetters", "ReturnDeadLetters", "optional"],
    [50, "begin", "Begin", "optional"],
    [51, "enlist", "Enlist", "optional"],
    [52, "commit", "Commit", "optional"],
    [53, "reportOutcome", "ReportOutcome", "optional"],
    [54, "rollback", "Rollback", "optional"],
    [55, "askOutcome", "AskOutcome", "optional"],
    [56, "exportTransaction", "ExportTransaction", "optional"],
    [57, "joinTransaction", "JoinTransaction", "optional"],
    [58, "finishDependent", "FinishDependent", "optional"],
    [88, "awaitReached", "AwaitReached", "optional"],
    [90, "listMembers", "ListMembers", "optional"],
    [100, "setQueue", "SetQueue", "optional"],
    [101, "askRoom", "AskRoom", "optional"],
    [102, "moveMessage", "MoveMessage", "optional"],
    [106, "peekBack", "PeekBack", "optional"],
    [107, "receiveAt", "ReceiveAt", "optional"],
    [108, "cancelMessage", "CancelMessage", "optional"],
    [111, "receiveMany", "ReceiveMany", "optional"],
    [112, "listKeys", "ListKeys", "optional"],
    [113, "peekNext", "PeekNext", "optional"],
    [114, "createTemporaryQueue", "CreateTemporaryQueue", "optional"],
    [115, "sendReply", "SendReply", "optional"],
    [116, "subscribe", "Subscribe", "optional"],
    [117, "unsubscribe", "Unsubscribe", "optional"],
    [118, "listSubscriptions", "ListSubscriptions", "optional"],
    [152, "findQueues", "FindQueues", "optional"],
    [170, "showRecipient", "ShowRecipient", "optional"],
    [171, "listSigningKeys", "ListSigningKeys", "optional"],
    [260, "listAnchors", "ListAnchors", "optional"],
    [262, "checkMarker", "CheckMarker", "optional"],
    [291, "renewToken", "RenewToken", "optional"],
    [400, "classify", "Classify", "optional"],
  ],
  ClientFrame: [
    [1, "id", "number", "plain"],
    [2, "request", "Request", "optional"],
  ],
  ClientFrames: [
    [1, "frames", "ClientFrame", "repeated"],
  ],
  Refusal: [
    [1, "code", "number", "plain"],
    [2, "text", "string", "plain"],
    [3, "expected", "number", "plain"],
  ],
  Done: [
    [1, "notes", "string", "repeated"],
  ],
  Welcome: [
    [1, "version", "number", "plain"],
    [2, "managerId", "Buffer", "plain"],
    [3, "stagingWindow", "number", "plain"],
    [4, "keepAliveMs", "number", "plain"],
    [5, "members", "string", "repeated"],
    [6, "leader", "string", "plain"],
    [7, "heartbeatMs", "number", "plain"],
    [8, "name", "string", "plain"],
  ],
  Retry: [
    [1, "error", "string", "plain"],
    [2, "failures", "number", "plain"],
    [3, "nextTryAtMs", "number", "optional"],
  ],
  Queue: [
    [1, "name", "string", "plain"],
    [2, "messages", "number", "plain"],
    [3, "bytes", "number", "plain"],
    [4, "locked", "number", "plain"],
    [5, "inDoubt", "number", "plain"],
    [6, "maxAttempts", "number", "plain"],
    [7, "maxAbandoned", "number", "plain"],
    [8, "createdAtMs", "number", "plain"],
    [9, "waitingReceives", "number", "plain"],
    [10, "exclusiveReader", "boolean", "plain"],
    [11, "settings", "Setting", "repeated"],
    [12, "modifiedAtMs", "number", "plain"],
    [13, "arrived", "number", "plain"],
    [14, "oldestAtMs", "number", "optional"],
    [15, "full", "boolean", "plain"],
    [16, "scheduled", "number", "plain"],
    [17, "journaled", "number", "plain"],
    [20, "temporary", "boolean", "plain"],
    [21, "failures", "number", "plain"],
    [22, "unmatched", "number", "plain"],
    [23, "retryingId", "string", "plain"],
    [24, "retrying", "Retry", "optional"],
    [25, "extent", "string", "plain"],
  ],
  Queues: [
    [1, "queues", "Queue", "repeated"],
  ],
  Purged: [
    [1, "removed", "number", "plain"],
    [2, "onTheirWay", "number", "plain"],
  ],
  MessageIds: [
    [1, "first", "string", "plain"],
    [2, "count", "number", "plain"],
  ],
  Sent: [
    [1, "ids", "MessageIds", "repeated"],
    [2, "repeatedSend", "boolean", "plain"],
  ],
  Staged: [
    [1, "body", "bigint", "plain"],
  ],
  Producer: [
    [1, "known", "boolean", "plain"],
    [2, "epoch", "bigint", "plain"],
    [3, "next", "bigint", "plain"],
    [4, "mark", "bigint", "plain"],
  ],
  DeadLetter: [
    [1, "queue", "string", "plain"],
    [2, "reason", "string", "plain"],
    [3, "error", "string", "plain"],
    [4, "deadAtMs", "number", "plain"],
  ],
  Begun: [
    [1, "gtrid", "string", "plain"],
    [2, "deadlineMs", "number", "plain"],
    [3, "held", "boolean", "plain"],
  ],
  Received: [
    [1, "queue", "string", "plain"],
    [2, "id", "string", "plain"],
    [3, "key", "MessageKey", "optional"],
    [4, "properties", "Properties", "optional"],
    [5, "body", "Buffer", "plain"],
    [6, "apartBody", "bigint", "plain"],
    [7, "bodyLength", "number", "plain"],
    [8, "attempts", "number", "plain"],
    [9, "abandoned", "number", "plain"],
    [10, "sentAtMs", "number", "plain"],
    [11, "arrivedAtMs", "number", "plain"],
    [12, "deadLetter", "DeadLetter", "optional"],
    [13, "begun", "Begun", "optional"],
    [14, "deliverAtMs", "number", "optional"],
    [15, "heldBy", "string", "plain"],
    [16, "receivedAtMs", "number", "optional"],
    [17, "transaction", "string", "plain"],
    [18, "orderKey", "string", "plain"],
    [19, "options", "DeliveryOptions", "optional"],
    [20, "acknowledgmentClass", "string", "plain"],
    [21, "classNumber", "number", "plain"],
    [22, "topic", "string", "plain"],
    [23, "deliveries", "number", "plain"],
    [24, "maybeRedelivered", "boolean", "plain"],
    [25, "retry", "Retry", "optional"],
    [26, "follows", "MessageKey", "optional"],
    [27, "oldRank", "number", "plain"],
  ],
  NoMessage: [
    [1, "heldUp", "string", "plain"],
  ],
  Peeked: [
    [1, "messages", "Received", "repeated"],
    [2, "searched", "MessageKey", "optional"],
  ],
  BodyPart: [
    [1, "bytes", "Buffer", "plain"],
  ],
  Script: [
    [1, "settings", "string", "repeated"],
    [2, "begin", "string", "repeated"],
    [3, "open", "string", "repeated"],
    [4, "mark", "string", "repeated"],
    [5, "close", "string", "repeated"],
    [6, "commit", "string", "repeated"],
    [7, "undo", "string", "repeated"],
    [8, "rollBack", "string", "repeated"],
    [9, "abort", "string", "repeated"],
    [10, "findMark", "string", "repeated"],
    [11, "requireIdle", "string", "plain"],
    [12, "xa", "boolean", "plain"],
    [13, "statementBytesMax", "number", "plain"],
    [14, "send", "string", "repeated"],
  ],
  Enlisted: [
    [1, "xid", "Xid", "optional"],
    [2, "resource", "Resource", "optional"],
    [3, "sql", "string", "repeated"],
    [4, "probe", "string", "plain"],
    [5, "needsClosing", "boolean", "plain"],
    [6, "outageErrors", "string", "repeated"],
    [7, "messageErrors", "string", "repeated"],
    [8, "script", "Script", "optional"],
    [9, "scriptWithoutXa", "Script", "optional"],
  ],
  Go: [
    [1, "verifies", "boolean", "plain"],
    [2, "sql", "string", "repeated"],
  ],
  TransactionBranch: [
    [1, "resource", "string", "plain"],
    [2, "state", "string", "plain"],
    [3, "error", "string", "plain"],
    [4, "heuristic", "number", "plain"],
  ],
  TransactionOutcome: [
    [1, "kind", "number", "plain"],
    [2, "reason", "string", "plain"],
    [3, "heuristic", "number", "plain"],
    [4, "untold", "TransactionBranch", "repeated"],
    [5, "databaseOpen", "boolean", "plain"],
    [6, "rowsStored", "boolean", "plain"],
    [7, "blame", "Blame", "optional"],
    [8, "delayed", "boolean", "plain"],
    [9, "retryable", "boolean", "plain"],
    [10, "conflict", "boolean", "plain"],
    [11, "endedByProgram", "boolean", "plain"],
    [12, "advice", "string", "plain"],
  ],
  Exported: [
    [1, "token", "string", "plain"],
  ],
  JoinedTransaction: [
    [1, "gtrid", "string", "plain"],
    [2, "dependent", "number", "plain"],
    [3, "remainingMs", "number", "plain"],
  ],
  Reached: [
    [1, "pending", "boolean", "plain"],
    [2, "failure", "string", "plain"],
    [3, "text", "string", "plain"],
  ],
  Member: [
    [1, "name", "string", "plain"],
    [2, "address", "string", "plain"],
    [3, "role", "string", "plain"],
    [4, "state", "string", "plain"],
    [5, "behind", "number", "plain"],
    [6, "behindMs", "number", "plain"],
    [7, "version", "string", "plain"],
    [8, "problems", "string", "repeated"],
    [9, "url", "string", "plain"],
  ],
  Members: [
    [1, "members", "Member", "repeated"],
    [2, "mayFail", "number", "plain"],
    [3, "hasLeader", "boolean", "plain"],
    [4, "summary", "string", "plain"],
  ],
  ReceivedMany: [
    [1, "messages", "Received", "repeated"],
    [2, "begun", "Begun", "optional"],
    [3, "reservedIds", "MessageIds", "optional"],
  ],
  Key: [
    [1, "key", "Buffer", "plain"],
    [2, "messages", "number", "plain"],
    [3, "sinceMs", "number", "plain"],
    [4, "heldBy", "string", "optional"],
    [5, "inDoubt", "string", "optional"],
    [6, "retryAtMs", "number", "optional"],
  ],
  Keys: [
    [1, "keys", "Key", "repeated"],
    [2, "next", "bigint", "optional"],
  ],
  TemporaryQueue: [
    [1, "name", "string", "plain"],
  ],
  Filter: [
    [1, "conditions", "string", "repeated"],
  ],
  Subscription: [
    [1, "topic", "string", "plain"],
    [2, "queue", "string", "plain"],
    [3, "filters", "Filter", "repeated"],
    [4, "user", "string", "plain"],
    [5, "state", "string", "plain"],
    [6, "onDemand", "boolean", "plain"],
  ],
  Subscriptions: [
    [1, "subscriptions", "Subscription", "repeated"],
    [2, "next", "bigint", "plain"],
  ],
  PublicQueue: [
    [1, "name", "string", "plain"],
    [2, "machine", "string", "plain"],
    [3, "managerId", "Buffer", "plain"],
    [4, "site", "string", "plain"],
    [5, "label", "string", "plain"],
    [6, "type", "string", "plain"],
    [7, "basePriority", "number", "plain"],
    [8, "recipient", "Buffer", "plain"],
  ],
  PublicQueues: [
    [1, "queues", "PublicQueue", "repeated"],
    [2, "next", "string", "optional"],
  ],
  Recipient: [
    [1, "publicKey", "Buffer", "plain"],
    [2, "topic", "boolean", "plain"],
    [3, "order", "string", "plain"],
    [4, "hasSubscribers", "boolean", "plain"],
  ],
  SigningKey: [
    [1, "id", "string", "plain"],
    [2, "user", "string", "plain"],
    [3, "publicKey", "Buffer", "plain"],
    [4, "endedAtMs", "number", "optional"],
  ],
  SigningKeys: [
    [1, "keys", "SigningKey", "repeated"],
    [2, "asOfMs", "number", "plain"],
  ],
  AnchorSql: [
    [1, "resource", "string", "plain"],
    [2, "set", "string", "plain"],
    [3, "unset", "string", "plain"],
  ],
  Anchors: [
    [1, "resources", "AnchorSql", "repeated"],
  ],
  ReceivedAhead: [
    [1, "transactions", "ReceivedMany", "repeated"],
  ],
  MarkerOpen: [
    [1, "sql", "string", "repeated"],
  ],
  Reply: [
    [1, "refusal", "Refusal", "optional"],
    [2, "done", "Done", "optional"],
    [3, "welcome", "Welcome", "optional"],
    [10, "queues", "Queues", "optional"],
    [12, "purged", "Purged", "optional"],
    [20, "sent", "Sent", "optional"],
    [21, "staged", "Staged", "optional"],
    [22, "producer", "Producer", "optional"],
    [23, "received", "Received", "optional"],
    [24, "noMessage", "NoMessage", "optional"],
    [25, "peeked", "Peeked", "optional"],
    [26, "bodyPart", "BodyPart", "optional"],
    [50, "begun", "Begun", "optional"],
    [51, "enlisted", "Enlisted", "optional"],
    [52, "go", "Go", "optional"],
    [53, "outcome", "TransactionOutcome", "optional"],
    [56, "exported", "Exported", "optional"],
    [57, "joinedTransaction", "JoinedTransaction", "optional"],
    [88, "reached", "Reached", "optional"],
    [90, "members", "Members", "optional"],
    [111, "receivedMany", "ReceivedMany", "optional"],
    [112, "keys", "Keys", "optional"],
    [114, "temporaryQueue", "TemporaryQueue", "optional"],
    [118, "subscriptions", "Subscriptions", "optional"],
    [152, "publicQueues", "PublicQueues", "optional"],
    [170, "recipient", "Recipient", "optional"],
    [171, "signingKeys", "SigningKeys", "optional"],
    [260, "anchors", "Anchors", "optional"],
    [261, "receivedAhead", "ReceivedAhead", "optional"],
    [262, "markerOpen", "MarkerOpen", "optional"],
  ],
  ServerFrame: [
    [1, "id", "number", "plain"],
    [2, "reply", "Reply", "optional"],
  ],
  ServerFrames: [
    [1, "frames", "ServerFrame", "repeated"],
  ],
};
