import { Handfast, Worker, type RunHandler } from "handfast";
import createKnex from "knex";

export const knex = createKnex({ client: "pg", connection: process.env.DATABASE_URL });
export const hf = new Handfast();

// The web handler: the row and the message commit together.
export async function placeOrder(request: Request): Promise<Response> {
  const article = await request.text();
  await knex.transaction(async (t) => {
    await t("booking").insert({ body: `ordered ${article}` });
    await hf.within("shop", (sql) => t.raw(sql), (tx) => tx.send("orders", article));
  });
  return new Response(null, { status: 201 });
}

// The worker: the receive, the row and the send commit together.
const inKnex = (run: RunHandler) => knex.transaction((t) => run(t, (sql) => t.raw(sql)));

export const worker = new Worker(hf).handler("orders", { within: { shop: inKnex } }, async (tx, order, { shop }) => {
  await shop("booking").insert({ body: `shipped ${order.text}` });
  await tx.send("shipments", order.text);
});
