// A session with the server. Any number of calls share it, and each response finds its call by the request's ID.
import type { Socket } from "node:net";
import { basename } from "node:path";
import { unescape } from "node:querystring";
import { ignore, Interrupt, millisecondsUntil, Slots, throwIfAborted, unlessAborted } from "../concurrency.js";
import { watching, type Signals } from "../concurrency.js";
import { Lost, Refused, textOf, Unreachable, Unreadable, type RequestError } from "../errors.js";
import { VERSION as PACKAGE_VERSION } from "../generated/version.js";
import { RefusalCode, type Refusal, type Reply, type Request, type ServerFrames } from "../generated/wire.js";
import type { Welcome } from "../generated/wire.js";
import { isLoopback, type Address } from "./addresses.js";
import { Unavailable, type Members } from "./members.js";
import { Decoder, encode, type Init } from "./protobuf.js";
import { keepRenewing } from "./rotation.js";
import { exchange, isOverloaded, type Limits } from "./transport.js";

const VERSION = 27;
/** How long a request is waited for or repeated after a failure. This allows for a restart of the server. */
export const PATIENCE = 15_000;
/** The interval of the server's heartbeats, unless its welcome names another. */
const HEARTBEAT = 10_000;
const HEARTBEATS_MISSED = 3;
/** After a signal has ended a receive, a server that stays silent for this long is given up. */
const STOPPED_WITHIN = 5_000;
/** Time limits count these intervals, so that a blocked event loop is not taken for a silent server. */
const TICK = 250;
/** The server closes a connection that sends a larger request. */
const REQUEST_BYTES_MAX = 16 << 20;
const RESPONSE_BYTES_MAX = 64 << 20;
/**
 * The most receives, and other waits, that a session has at the server. More could fill its window, and the server
 * would read no further request until one ends. Batch receives can take half of the window, and a list an eighth.
 */
const [RECEIVES_MAX, WAITS_MAX] = [1_200, 250];

export type Ask = Init<Request>;
export type Answer<Name extends keyof Reply> = NonNullable<Reply[Name]>;

interface Call {
  resolve: (reply: Reply) => void;
  reject: (error: RequestError) => void;
  millisecondsLeft: number;
}

/** What a session needs of its client. */
interface Owner {
  readonly url: string;
  readonly members: Members;
  readonly sessions: Set<Session>;
  readonly serverTimeout: number | undefined;
}

export class Session {
  welcome: Welcome = {
    version: 0,
    managerId: Buffer.alloc(0),
    stagingWindow: 0,
    keepAliveMs: 0,
    members: [],
    leader: "",
    name: "",
    heartbeatMs: 0,
  };
  /** Is aborted by `close`, with a text as its reason. */
  readonly closed = new Interrupt();
  readonly #calls = new Map<number, Call>();
  /** The calls whose response nobody waits for. */
  readonly #ignored = new Set<number>();
  readonly #waits = new Slots(WAITS_MAX);
  readonly #decoder = new Decoder<ServerFrames>("ServerFrames", RESPONSE_BYTES_MAX);
  #clock: NodeJS.Timeout | undefined;
  #renewal: NodeJS.Timeout | undefined;
  #nextId = 1;
  #receives = 0;
  #silence = 0;
  /** The part of the silence in which a call has waited. */
  #awaitedSilence = 0;

  constructor(
    private readonly owner: Owner,
    readonly address: Address,
    private readonly socket: Socket,
  ) {
    owner.sessions.add(this);
  }

  get isClosed(): boolean {
    return this.closed.aborted || this.socket.destroyed;
  }

  /** Upgrades the connection, and checks the server's version. `renews`: the key is a token from the key file. */
  async open(key: string, renews: boolean, limits: Limits): Promise<void> {
    const { socket, address } = this;
    // The key is never sent where others can read it.
    const isPrivate = address.isSecure || isLoopback(socket.remoteAddress ?? "");
    const renewal = renews ? "handfast-renews: 1\r\n" : "";
    const authorization = key && isPrivate ? `Authorization: Bearer ${key}\r\n${renewal}` : "";
    const headers = `Host: ${address.hostAndPort}\r\nConnection: upgrade\r\nUpgrade: handfast\r\n${authorization}`;
    const response = await exchange(socket, `GET /session HTTP/1.1\r\n${headers}\r\n`, /\r\n\r\n/, limits);
    // The server sends nothing but heartbeats before the first request.
    this.#checkUpgrade(response.split("\r\n\r\n", 1).join());
    socket.on("data", (chunk: Buffer) => { this.#read(chunk); });
    socket.on("close", () => { this.#lose(socket.errored?.message ?? "the server has closed it"); });
    socket.resume();
    this.#clock = setInterval(() => { this.#tick(); }, TICK).unref();
    const program = basename(process.argv[1] ?? "node").slice(0, 100);
    const client = `handfast-node ${PACKAGE_VERSION} (${program}, pid ${process.pid})`;
    const hello = { version: VERSION, client, strictSelectors: true };
    const welcome = this.ask({ hello }, "welcome", limits.milliseconds);
    this.welcome = await unlessAborted(welcome, [limits.signal]);
    if (this.welcome.version < VERSION) {
      const versions = `it has protocol version ${this.welcome.version}, and this client needs ${VERSION}`;
      throw new Unreachable(`${this.owner.url} is too old: ${versions}; upgrade the server`);
    }
    if (renews && isPrivate && !this.isClosed) {
      this.#renewal = keepRenewing(key, (token) => { this.#write(0, { renewToken: { token } }); });
    }
  }

  #checkUpgrade(head: string): void {
    const [url, line] = [this.owner.url, JSON.stringify(head.split("\r\n", 1).join().slice(0, 200))];
    const reason = unescape(/\r\ngrpc-message: *([^\r]*)/i.exec(head)?.[1] ?? line);
    if (/^HTTP\S* 40[13]/.test(head)) {
      throw new Refused(`${url} does not let you in: ${reason}`, RefusalCode.ACCESS_DENIED);
    }
    if (isOverloaded(head)) {
      throw new Unavailable(`${url} is not available for now: ${reason}`);
    }
    if (!/^HTTP\S* 101/.test(head)) {
      throw new Unreadable(`${url} is no Handfast server: it answered ${line}`);
    }
  }

  /** Sends a request that has one kind of response. */
  ask<Name extends keyof Reply>(ask: Ask, name: Name, milliseconds = Infinity): Promise<Answer<Name>> {
    return this.#request(ask, milliseconds).then((reply) => this.expect(this.#unlessRefused(reply), name));
  }

  /** Sends a request. A refusal is thrown, and so is `Lost` if the response takes longer than `milliseconds`. */
  exchange(ask: Ask, milliseconds = Infinity): Promise<Reply> {
    return this.#request(ask, milliseconds).then((reply) => this.#unlessRefused(reply));
  }

  /** Sends a receive or peek, which a signal ends at the server. Its response can still have a message then. */
  async receive(ask: Ask, signals: Signals): Promise<Reply> {
    throwIfAborted(signals);
    if (this.#receives >= RECEIVES_MAX) {
      const text = `a client has at most ${RECEIVES_MAX} receives at a time; use fewer, or another client`;
      throw new Refused(text, RefusalCode.TOO_MUCH);
    }
    const request = this.#nextId;
    this.#receives++;
    try {
      return await watching(this.exchange(ask), signals, () => {
        this.#silence = Math.max(this.#silence, this.#silenceMax - STOPPED_WITHIN);
        this.exchange({ stopWaiting: { request } }).catch(ignore);
      });
    } finally {
      this.#receives--;
    }
  }

  /** Sends a request that waits and changes nothing. After a signal, its response is ignored. */
  async wait<Name extends keyof Reply>(ask: Ask, name: Name, signals: Signals): Promise<Answer<Name>> {
    throwIfAborted(signals);
    return this.#ignoreIfAborted(this.#nextId, this.ask(ask, name), signals);
  }

  /** Like `wait`, for requests of which there can be any number. Those beyond the limit wait here for their turn. */
  async waitUntil<Name extends keyof Reply>(
    time: number,
    ask: (waitMs: number) => Ask,
    name: Name,
    signals: Signals,
  ): Promise<Answer<Name>> {
    throwIfAborted(signals);
    if (!(await this.#waits.take(millisecondsUntil(time), signals))) {
      return this.wait(ask(0), name, signals);
    }
    // A signal does not end the wait at the server, so only the response frees the slot.
    const id = this.#nextId;
    const asked = this.ask(ask(millisecondsUntil(time)), name).finally(() => { this.#waits.give(); });
    return this.#ignoreIfAborted(id, asked, signals);
  }

  /** Renews the leases of this session (P23). */
  keepAlive(): void {
    this.#write(0, { keepAlive: {} });
  }

  expect<Name extends keyof Reply>(reply: Reply, name: Name): Answer<Name> {
    const answer = reply[name];
    if (!answer) {
      throw this.#unreadable(`${name} was expected`);
    }
    return answer;
  }

  /** The server rolls back what this session has begun and not ended, and counts its messages as abandoned. */
  close(reason = "the client has closed it"): void {
    this.closed.abort(`the connection to ${this.owner.url} was lost: ${reason}`);
    this.owner.sessions.delete(this);
    clearInterval(this.#clock);
    clearInterval(this.#renewal);
    this.socket.destroy();
    for (const id of this.#calls.keys()) {
      this.#take(id)?.reject(this.#lost(reason));
    }
  }

  #request(ask: Ask, millisecondsLeft: number): Promise<Reply> {
    return new Promise((resolve, reject) => {
      this.#write(this.#nextId, ask);
      this.#calls.set(this.#nextId++, { resolve, reject, millisecondsLeft });
      this.socket.ref();
    });
  }

  #unlessRefused(reply: Reply): Reply {
    if (reply.refusal) {
      throw this.#refusal(reply.refusal);
    }
    return reply;
  }

  #write(id: number, request: Ask): void {
    const { socket } = this;
    if (this.isClosed) {
      throw new Unreachable(`the connection to ${this.owner.url} was lost before`);
    }
    const bytes = encode("ClientFrames", { frames: [{ id, request }] });
    if (bytes.length > REQUEST_BYTES_MAX) {
      const size = `it has ${bytes.length} bytes, and the limit is ${REQUEST_BYTES_MAX}`;
      throw new Refused(`the request is too large: ${size}; send fewer messages at a time`, RefusalCode.TOO_LARGE);
    }
    // The requests of one turn of the event loop share a system call.
    if (socket.writableCorked === 0) {
      socket.cork();
      setImmediate(() => { socket.uncork(); });
    }
    socket.write(bytes);
  }

  #read(chunk: Buffer): void {
    this.#silence = this.#awaitedSilence = 0;
    try {
      for (const { frames } of this.#decoder.push(chunk)) {
        for (const { id, reply } of frames) {
          this.#take(id)?.resolve(reply ?? {});
        }
      }
    } catch (error) {
      for (const id of this.#calls.keys()) {
        this.#take(id)?.reject(this.#unreadable(textOf(error)));
      }
      this.close();
    }
  }

  async #ignoreIfAborted<T>(id: number, asked: Promise<T>, signals: Signals): Promise<T> {
    try {
      return await unlessAborted(asked, signals);
    } finally {
      if (this.#calls.has(id)) {
        this.#ignored.add(id);
        this.#unrefIfIdle();
      }
    }
  }

  #take(id: number): Call | undefined {
    const call = this.#calls.get(id);
    this.#calls.delete(id);
    this.#ignored.delete(id);
    this.#unrefIfIdle();
    return call;
  }

  /** A session does not keep the process alive unless a response is awaited. */
  #unrefIfIdle(): void {
    if (this.#calls.size === this.#ignored.size) {
      this.socket.unref();
    }
  }

  get #silenceMax(): number {
    return HEARTBEATS_MISSED * (this.welcome.heartbeatMs || HEARTBEAT);
  }

  #tick(): void {
    this.#silence += TICK;
    if (this.#silence > this.#silenceMax) {
      this.#lose("no heartbeat in time");
    }
    this.#checkServerTimeout();
    for (const [id, call] of this.#calls) {
      call.millisecondsLeft -= TICK;
      if (call.millisecondsLeft < 0) {
        this.#take(id)?.reject(new Lost(`${this.owner.url} has not answered in time`));
      }
    }
  }

  /** A receive may wait for longer than `serverTimeout`, and heartbeats are too rare, so this pings at half time. */
  #checkServerTimeout(): void {
    const { serverTimeout } = this.owner;
    if (serverTimeout === undefined || this.welcome.version === 0 || this.#calls.size === this.#ignored.size) {
      return;
    }
    this.#awaitedSilence += TICK;
    if (this.#awaitedSilence > serverTimeout) {
      this.#lose(`no answer within the serverTimeout of ${serverTimeout} ms`);
    } else if (this.#awaitedSilence >= serverTimeout / 2) {
      // No request has this ID, so a server of any version answers and changes nothing.
      this.exchange({ stopWaiting: { request: 0 } }).catch(ignore);
    }
  }

  /** To callers, the end of a leader's epoch looks like a lost connection (P74). */
  #refusal({ code, text }: Refusal): RequestError {
    if ((code !== RefusalCode.NOT_LEADER && code !== RefusalCode.UNKNOWN) || !this.owner.members.isCluster) {
      return new Refused(text, code);
    }
    this.#lose(text);
    return code === RefusalCode.UNKNOWN && this.welcome.version
      ? this.#lost(text)
      : new Unavailable(`${this.owner.url} is not available for now: ${text}`);
  }

  #lose(reason: string): void {
    if (!this.closed.aborted) {
      this.owner.members.noteLoss();
      this.close(reason);
    }
  }

  #lost(reason: string): Lost {
    const options = this.socket.errored ? { cause: this.socket.errored } : {};
    return new Lost(`the connection to ${this.owner.url} was lost before the answer came: ${reason}`, options);
  }

  #unreadable(what: string): Unreadable {
    return new Unreadable(`${this.owner.url} answered what this client cannot read: ${what}; update the package`);
  }
}
