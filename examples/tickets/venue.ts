// The venue's box office. It takes an order, assigns its seats and answers, all in one transaction.
import { setTimeout } from "node:timers/promises";
import Database from "better-sqlite3";
import { connect, type Transaction } from "handfast";

interface Order {
  customer: string;
  seats: string;
}

const hf = await connect();
const venue = new Database("venue.db");

async function sell(tx: Transaction): Promise<void> {
  const message = await tx.receive("seats");
  if (message === null) {
    return;
  }
  // The shop has checked the values, but it also accepts names such as `Customer`. Such an order is declined.
  const order = message.json() as Partial<Order>;
  const wanted = typeof order.customer === "string" && /^[1-9]$/.test(order.seats ?? "") ? Number(order.seats) : 0;
  const db = await tx.join("venue", venue);
  const free = db.prepare("select number from seat where customer is null limit ?").pluck().all(wanted);
  const seats = free.length === wanted ? free : [];
  for (const seat of seats) {
    db.prepare("update seat set customer = ? where number = ?").run(order.customer, seat);
  }
  await tx.sendWithCommit("answers@shop", JSON.stringify({ customer: order.customer, seats }));
}

for (;;) {
  try {
    await hf.transaction(sell);
  } catch (error) {
    console.error(error);
    await setTimeout(1_000);
  }
}
