// The commands of the driver protocol, which clients/conformance/README.md describes.
import * as handfast from "../src/index.js";
import { close, execute, open, type Connection } from "../test/databases.js";
import { ApplicationError, databaseErrors, describe, ifGiven, keysOf, messagesOf, present } from "./values.js";
import type { Command } from "./values.js";

const CAPABILITIES = [
  ...["postgres", "mysql", "sqlite", "cancellation"],
  ...["shared-transactions", "shared-connections", "joined-savepoints", "dynamic-types"],
];

const objects = new Map<string, object>();
/** What `join` has returned, by the names of the transaction and the connection. */
const joined = new Map<string, Connection>();
const received = new Map<string, handfast.Received>();
const inDoubt = new Map<string, handfast.Unknown>();
/** Ends the waiting body of a transaction, with an error if one is given, and returns what its `within` does. */
const bodies = new Map<string, (error?: unknown) => Promise<unknown>>();
export const errors = new Map<number, unknown>();
export const running = new Map<number, AbortController>();
let connections = 0;

function found<Key, Value>(map: Map<Key, Value>, key: Key): Value {
  const value = map.get(key);
  if (value === undefined) {
    throw new Error(`the driver does not have ${String(key)}`);
  }
  return value;
}

const client = ({ on }: Command) => found(objects, on) as handfast.Handfast;
const transaction = ({ on }: Command) => found(objects, on) as handfast.Transaction;
const queues = (command: Command) =>
  ifGiven(command.server, (name) => transaction(command).queues(name)) ?? transaction(command);
const keep = (command: Command, object: object): void => void objects.set(command.name, object);

const errorOf = ({ command, text }: Command): unknown => errors.get(command) ?? new ApplicationError(text);

async function run(db: Connection, sql: string, ...values: unknown[]): Promise<void> {
  await execute(db, sql, ...values).catch((error: unknown) => {
    databaseErrors.add(error as object);
    throw error;
  });
}

/** Keeps the error of an end whose outcome is unknown, for `ask_again`. */
async function end(command: Command, ending: Promise<void>): Promise<void> {
  await ending.catch((error: unknown) => {
    if (error instanceof handfast.Unknown) {
      inDoubt.set(command.on, error);
    }
    throw error;
  });
}

/** Resolves when the body has started. */
function enter(command: Command): Promise<void> {
  const target = found(objects, command.on) as handfast.Handfast | handfast.Transaction;
  const db = found(objects, command.connection ?? "") as Connection;
  const name = target instanceof handfast.Handfast ? command.name : command.on;
  return new Promise((started, failed) => {
    const body = async (tx: handfast.Transaction): Promise<void> => {
      objects.set(name, tx);
      const error = await new Promise((leave) => {
        bodies.set(name, (given) => {
          bodies.delete(name);
          leave(given);
          return result;
        });
        started();
      });
      if (error) {
        throw error as Error;
      }
    };
    const result = target.within(command.resource, (sql) => command.execute ?? run(db, sql), body);
    result.catch(failed);
  });
}

function remember(messages: (handfast.Received | null)[]): object {
  const arrived = messages.filter((message) => message !== null);
  for (const message of arrived) {
    received.set(message.id, message);
  }
  return { messages: arrived.map(describe) };
}

async function closeObject(object: object): Promise<void> {
  if (object instanceof handfast.Transaction) {
    await object.rollback();
  } else if ("prepare" in object || "query" in object) {
    await close(object as Connection);
  } else if ("close" in object) {
    await (object as handfast.Handfast).close();
  }
}

async function send(command: Command, signal: AbortSignal): Promise<object> {
  const { queue, once } = command;
  if (typeof command.messages === "string") {
    return { ids: await client(command).sendMany(queue, command.messages) };
  }
  const [target, messages] = [command.server ? queues(command) : found(objects, command.on), messagesOf(command)];
  const options = present({
    ...keysOf(command),
    ...(command.encrypt && { encryptTo: await client(command).recipient(queue) }),
    after: command.after_ms,
    at: ifGiven(command.at_ms, (time) => new Date(time)),
    wait: command.wait_ms,
    express: command.express,
    waitReached: command.wait_reached_ms,
    signal: command.with_commit ? undefined : signal,
  });
  if (command.with_commit) {
    for (const message of messages) {
      await transaction(command).sendWithCommit(queue, message, options);
    }
    return { ids: [], repeated: false };
  }
  if (once !== undefined && !(target instanceof handfast.Queues)) {
    return client(command).sendOnce(queue, messages[0], once, options);
  }
  if (target instanceof handfast.Producer) {
    return target.sendMany(queue, messages, options);
  }
  const [sender, all] = [target as handfast.Queues, { ...options, once }];
  const ids = messages.length === 1 ? [await sender.send(queue, messages[0], all)] : null;
  return { ids: ids ?? (await sender.sendMany(queue, messages, all)), repeated: false };
}

async function receive(command: Command, signal: AbortSignal): Promise<object> {
  const [{ queue, place, max }, target] = [command, queues(command)];
  const options = { wait: command.wait_ms ?? 0, key: command.key, signal };
  if (place !== undefined) {
    return remember([await target.receiveAt(queue, handfast.parsePlace(place))]);
  }
  if (max !== undefined) {
    return remember(await target.receiveMany(queue, max, options));
  }
  return remember([await target.receive(queue, options)]);
}

async function request(command: Command, signal: AbortSignal): Promise<object> {
  const options = { wait: command.wait_ms, replyTo: command.reply_to, once: command.once, signal, ...keysOf(command) };
  try {
    return remember([await client(command).request(command.queue, messagesOf(command)[0], options)]);
  } catch (error) {
    if (!(error instanceof handfast.NoReply)) {
      throw error;
    }
    return { messages: [] };
  }
}

export const COMMANDS: Record<string, (command: Command, signal: AbortSignal) => unknown> = {
  send,
  receive,
  request,
  enter,
  leave: (command) => bodies.get(command.on)?.("text" in command ? errorOf(command) : undefined),
  hello: () => ({ client: "node", capabilities: CAPABILITIES }),
  async reset() {
    await Promise.allSettled([...bodies.values()].map((leave) => leave(new ApplicationError("reset"))));
    const all = [...objects.values()];
    const isTransaction = (object: object): boolean => object instanceof handfast.Transaction;
    await Promise.allSettled(all.filter(isTransaction).map(closeObject));
    await Promise.allSettled(all.filter((object) => !isTransaction(object)).map(closeObject));
    for (const kept of [objects, joined, received, inDoubt, errors]) {
      kept.clear();
    }
  },
  connect: async (command) => { keep(command, await handfast.connect(command.url)); },
  close: (command) => closeObject(found(objects, command.on)),
  forget: (command) => void objects.delete(command.on),
  abort: (command) => running.get(command.command)?.abort(),

  begin: (command) => { keep(command, client(command).begin({ timeout: command.timeout_ms })); },
  async commit(command) {
    await end(command, transaction(command).commit());
    return { transaction: transaction(command).id };
  },
  rollback: (command) =>
    transaction(command).rollback(ifGiven(command.blame, (blame) => ({ blame, reason: command.text }))),
  abandon: (command) => end(command, transaction(command).abandon(errorOf(command))),
  outcome: async (command) => ({ state: (await client(command).outcome(command.transaction)).state }),
  ask_again: async (command) => ({ state: (await found(inDoubt, command.on).askAgain()).state }),
  enlist: async (command) => ({ branch: await transaction(command).enlist(command.resource) }),
  export: async (command) => ({ token: await transaction(command).export() }),
  join_transaction: async (command) => { keep(command, await client(command).joinTransaction(command.token)); },
  finish: (command) => (found(objects, command.on) as handfast.Dependent).finish(),

  cancel: (command) => queues(command).cancel(command.queue, command.message),
  move: (command) => queues(command).moveTo(found(received, command.message), command.queue),
  reject: (command) => queues(command).rejectMessage(found(received, command.message), command.text),
  async reply(command) {
    await queues(command).reply(found(received, command.message), messagesOf(command)[0], keysOf(command));
  },
  async peek(command, signal) {
    const [after, before] = [command.after, command.before].map((place) => ifGiven(place, handfast.parsePlace));
    const options = { limit: command.max, after, before, held: command.held, wait: command.wait_ms, signal };
    const page = await client(command).peek(command.queue, options);
    return { messages: page.map((message) => ({ ...describe(message), held: message.heldBy !== null })) };
  },

  async verify(command) {
    const [message, options] = [found(received, command.message), { signedFor: command.signed_for }];
    const { name, keyId, nonce, signedAt } = command.trust
      ? message.verify(handfast.TrustedKeys.read(command.trust), options)
      : await client(command).verify(message, options);
    return { signer: name, key_id: keyId, nonce, signed_at_ms: signedAt.getTime() };
  },
  decrypt(command) {
    const keys = command.keys.map((path) => handfast.PrivateKey.read(path)) as [handfast.PrivateKey];
    return { body: found(received, command.message).decrypt(...keys).toString("base64") };
  },

  async producer(command) {
    const producer = await client(command).producer(command.producer, { takeOver: command.take_over });
    keep(command, producer);
    return { epoch: Number(producer.epoch), next: Number(producer.next) };
  },
  async exclusive(command, signal) {
    keep(command, await client(command).openExclusive(command.queue, { wait: command.wait_ms, signal }));
  },
  is_held: (command) => ({ held: (found(objects, command.on) as handfast.ExclusiveReader).isHeld }),
  async temporary_queue(command) {
    const queue = await client(command).temporaryQueue();
    keep(command, queue);
    return { queue: queue.name };
  },

  create_queue: (command) => client(command).createQueue(command.queue, { maxAttempts: command.max_attempts }),
  create_topic: (command) => client(command).createQueue(command.queue, { topic: true }),
  delete_queue: (command) => client(command).deleteQueue(command.queue),
  async show_queue(command) {
    const { messages, maxAttempts } = await client(command).queue(command.queue);
    return { messages, max_attempts: maxAttempts };
  },
  subscribe: (command) => client(command).subscribe(command.topic, command.queue, { where: command.where }),
  unsubscribe: (command) => client(command).unsubscribe(command.topic, command.queue, { where: command.where }),
  subscriptions: async (command) => ({ subscriptions: await client(command).subscriptions(command.topic) }),

  async open(command) {
    // The client has a path for each setting of this option.
    keep(command, await open(command.url ?? "", { multipleStatements: ++connections % 2 === 0 }));
  },
  async join(command) {
    const connection = found(objects, command.connection ?? "") as Connection;
    const { on, resource, isolation } = command;
    joined.set(`${on} ${resource}`, await transaction(command).join(resource, connection, { isolation }));
  },
  async execute({ on, connection, resource, sql, value }) {
    const db = connection ? found(joined, `${on} ${resource}`) : (found(objects, on) as Connection);
    await run(db, sql, ...(value === undefined ? [] : [value]));
  },
  end_connection({ on, by }) {
    const db = found(objects, on) as Connection;
    return by === "close" ? close(db) : run(db, by);
  },
};
