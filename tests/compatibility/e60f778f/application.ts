// A program that was written against commit e60f778f. It has to go on working, so this file is never changed.
import Database from "better-sqlite3";
import { BadEncryption, BadSignature, NoReply, RefusalCode, Refused, RolledBack, Undelivered } from "handfast";
import { connect, formatPlace, Handfast, parsePlace, PrivateKey, PublicKey, TrustedKeys } from "handfast";
import type { Message, Queues, Received, Transaction } from "handfast";

const hf = await connect();

function print(...values: unknown[]): void {
  console.log(values.map(String).join(" "));
}

async function next(queue: string, from: Handfast | Queues = hf): Promise<Received> {
  const message = await from.receive(queue, { wait: 30_000 });
  if (message === null) {
    throw new Error(`${queue} is empty`);
  }
  return message;
}

async function fails<E>(kind: new (...args: never[]) => E, call: () => unknown): Promise<E> {
  try {
    await call();
  } catch (error) {
    if (error instanceof kind) {
      return error;
    }
    throw error;
  }
  throw new Error(`no ${kind.name} was thrown`);
}

async function sends(): Promise<void> {
  await hf.createQueue("invoices", { maxAttempts: 3, quota: "1MiB" }, { ifMissing: true });
  const invoice: Message = { body: "Köln", label: "new", priority: 5, correlationId: "c", headers: { shop: "north" } };
  const first = await hf.send("invoices", invoice, { once: "invoice-17" });
  const again = await hf.sendOnce("invoices", invoice, "invoice-17");
  print("repeated:", again.repeated, again.ids[0] === first);
  const got = await next(".\\private$\\invoices");
  print("received:", got.text, got.label, got.priority, got.correlationId, got.headers.get("shop"), got.key);
  const producer = await hf.producer("billing", { takeOver: true });
  await producer.sendMany("invoices", ["18", Buffer.from("19")]);
  const later = await hf.send("invoices", "20", { after: 3_600_000 });
  const view = await hf.queue("invoices");
  print("queue:", producer.next, view.messages, view.scheduled, view.maxAttempts);
  await hf.cancel("invoices", later);
  for (const { id, place } of await hf.peek("invoices", { limit: 1 })) {
    await using tx = hf.begin({ timeout: 120_000 });
    await tx.rejectMessage(await tx.receiveAt("invoices", parsePlace(formatPlace(place))), "no amount");
    await tx.commit();
    const { text, deadLetter } = await hf.deadLetter(id);
    print("dead letter:", text, deadLetter?.queue, deadLetter?.reason, deadLetter?.error, tx.outcome?.state);
    await hf.returnDeadLetters([id]);
  }
  await hf.setQueue("invoices", { quotaMessages: 2 });
  const full = await fails(Refused, () => hf.send("invoices", "21", { wait: 10 }));
  print("full:", full.code === RefusalCode.QUEUE_FULL, full.retryable, full.mayHaveHappened);
  print("purged:", await hf.purgeQueue("invoices"));
  await hf.send("invoices", "22", { express: true });
  const reader = await hf.openExclusive("invoices", { wait: 30_000 });
  print("exclusive:", reader.isHeld, (await reader.transaction((tx) => next("invoices", tx))).text);
  await reader.close();
  await hf.deleteQueue("invoices", { discard: true });
  print("deleted:", (await fails(Refused, () => hf.queue("invoices"))).code);
}

async function orders(): Promise<void> {
  const shop = new Database("shop.db");
  const book = (key: string) => async (tx: Transaction) => {
    const batch = await tx.receiveMany("orders", 10, { key });
    const db = await tx.join("ledger", shop);
    for (const order of batch) {
      db.prepare("insert into booking values (?)").run(order.text);
      await tx.sendWithCommit("shipments", order.toMessage());
    }
    return tx.id ?? "";
  };
  await hf.createQueue("orders", { order: "key", maxAttempts: 1 });
  await hf.createQueue("shipments");
  await hf.send("orders", { body: "bad", key: "bob" });
  await hf.sendMany("orders", ["lamp", "desk"], { key: "ann" });
  print("keys:", ...(await hf.keys("orders")).map((each) => [each.key, each.messages, each.state]).sort());
  print("outcome:", (await hf.outcome(await hf.transaction(book("ann")))).state);
  print("shipped:", (await next("shipments")).text, (await next("shipments")).key);
  await fails(Database.SqliteError, () => hf.transaction(book("bob")));
  print("failed:", (await next("dead-letter")).deadLetter?.reason);
  print("rows:", ...shop.prepare("select body from booking").pluck().all());
  shop.close();
  print("signal:", (await fails(Error, () => hf.receive("orders", { signal: AbortSignal.timeout(10) }))).name);
}

async function topics(): Promise<void> {
  await hf.createQueue("prices", { topic: true });
  await hf.createQueue("acks");
  await using mine = await hf.temporaryQueue();
  await hf.subscribe("prices", mine.name, { where: "region=emea" });
  print("subscriptions:", ...(await hf.subscriptions("prices")).map((each) => [each.filters, each.state]));
  await hf.send("prices", "70", { waitReached: 30_000 });
  await hf.send("prices", { body: "71", headers: { region: "emea" }, acknowledge: "receive", acknowledgeTo: "acks" });
  const copy = await next(mine.name);
  print("copy:", copy.json(), copy.topic, (await next("acks")).acknowledgmentClass);
  await hf.unsubscribe("prices", mine.name);
}

async function requests(): Promise<void> {
  await hf.createQueue("quotes");
  await hf.createQueue("replies", { order: "correlation" });
  const options = { replyTo: "replies", once: "quote-7" };
  await fails(NoReply, () => hf.request("quotes", "7", { ...options, wait: 50 }));
  await hf.transaction(async (tx) => tx.reply(await next("quotes", tx), "9.90"));
  print("reply:", (await hf.request("quotes", "7", options)).text);
  const failure = fails(Undelivered, () => hf.request("quotes", "8"));
  await using tx = hf.begin();
  await next("quotes", tx);
  await tx.rollback({ blame: "reject", reason: "no such item" });
  print("request:", (await failure).acknowledgmentClass);
}

async function signatures(): Promise<void> {
  const [sign, signers] = [PrivateKey.read("shop.key"), TrustedKeys.read("shop.pub")];
  await hf.createQueue("salaries", { recipient: PublicKey.read("payroll.pub"), require: "encrypted" });
  await hf.send("salaries", "100", { sign, encryptTo: await hf.recipient("salaries") });
  await hf.transaction(async (tx) => tx.moveTo(await next("salaries", tx), "shipments"));
  const salary = await next("shipments");
  const signer = salary.verify(signers, { signedFor: "salaries" });
  print("signed:", signer.name, salary.decrypt(PrivateKey.read("payroll.key")));
  await fails(BadSignature, () => salary.verify(signers));
  await fails(BadSignature, () => hf.verify(salary));
  await fails(BadEncryption, () => salary.decrypt(sign));
}

async function shared(): Promise<void> {
  const other = new Handfast(process.env.HANDFAST_SERVER);
  await hf.transaction(async (tx) => {
    await other.joinTransaction(await tx.export(), (part) => part.send("shipments", "pick"));
    print("before the commit:", await hf.receive("shipments", { wait: 0 }));
  });
  print("shared:", (await next("shipments")).text);
  await fails(RolledBack, () => hf.transaction((tx) => tx.export()));
  await other.close();
}

for (const step of [sends, orders, topics, requests, signatures, shared]) {
  await step();
}
await hf.close();
