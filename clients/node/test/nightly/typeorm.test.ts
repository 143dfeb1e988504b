import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { DataSource, EntitySchema } from "typeorm";
import type { EntityManager, EntitySubscriberInterface, QueryRunner } from "typeorm";
import type { Handfast, RunHandler } from "../../src/index.js";
import { assertStored, clear, hf, testFramework, url as database, type Open } from "../events.js";

// eslint-disable-next-line @typescript-eslint/no-unsafe-class-instance-assignment -- TypeORM takes a plain object.
const Booking = new EntitySchema<{ id: number; body: string }>({
  name: "booking",
  columns: { id: { type: Number, primary: true, generated: true }, body: { type: String } },
});

const openOf = (manager: EntityManager): Open => ({
  own: manager,
  execute: (sql) => manager.query(sql),
  insert: (body) => manager.save(Booking, { body }),
  nest: (run) => manager.transaction((inner) => run(openOf(inner))),
});

testFramework("TypeORM", "nightly/typeorm.test.ts", async (url) => {
  const dataSource = await new DataSource({ type: "postgres", url, entities: [Booking] }).initialize();
  return {
    register(worker) {
      const inTypeorm = (run: RunHandler) => dataSource.transaction((t) => run(t, (sql) => t.query(sql)));

      worker.handler("orders", { within: { shop: inTypeorm } }, async (tx, order, { shop }) => {
        await shop.save(Booking, { body: order.text });
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => dataSource.transaction((manager) => run(openOf(manager))),
    executeOnPool: (sql) => dataSource.query(sql),
    close: () => dataSource.destroy(),
  };
});

function sendingSubscriber(hf: Handfast): EntitySubscriberInterface<{ body: string }> {
  const started = new WeakMap<QueryRunner, Promise<unknown>[]>();
  const take = (runner: QueryRunner) => started.get(runner)?.splice(0) ?? [];
  return {
    listenTo: () => "booking",
    beforeInsert({ queryRunner }) {
      assert(queryRunner.isTransactionActive, "insert bookings in a transaction");
    },
    afterInsert({ entity, manager, queryRunner }) {
      const send = hf.within("shop", (sql) => manager.query(sql), (tx) => tx.send("shipments", entity.body));
      send.catch(() => undefined); // TypeORM drops this promise if the next subscriber throws.
      started.set(queryRunner, [...take(queryRunner), send]);
      return send;
    },
    beforeTransactionStart: ({ queryRunner }) => Promise.allSettled(started.get(queryRunner) ?? []),
    beforeTransactionCommit: ({ queryRunner }) => Promise.all(take(queryRunner)),
    afterTransactionRollback: ({ queryRunner }) => void take(queryRunner),
  };
}

test("the guide's subscriber sends for just the stored rows, whatever another subscriber throws", async (t) => {
  const read = (path: string): string => readFileSync(new URL(path, import.meta.url), "utf8");
  const lines = /^function sendingSubscriber[^]*?^\}/m.exec(read("../../../test/nightly/typeorm.test.ts"))?.[0];
  assert(read("../../../../../docs/guides/node-orms.md").includes(String(lines)));
  await clear();
  const dataSource = await new DataSource({ type: "postgres", url: database, entities: [Booking] }).initialize();
  t.after(() => dataSource.destroy());
  const validator: EntitySubscriberInterface<{ body: string }> = {
    afterInsert({ entity }) {
      assert.notEqual(entity.body, "thrown");
      return entity.body === "invalid" ? Promise.reject(new Error("invalid")) : undefined;
    },
  };
  dataSource.subscribers.push(sendingSubscriber(hf), validator);
  await assert.rejects(dataSource.manager.insert(Booking, { body: "alone" }), /in a transaction/);
  await assert.rejects(dataSource.transaction((manager) => manager.save(Booking, { body: "thrown" })), /thrown/);
  await dataSource.transaction(async (manager) => {
    for (let round = 0; round < 2; round++) {
      const both = [{ body: "lamp" }, { body: "invalid" }];
      await assert.rejects(manager.transaction((inner) => inner.save(Booking, both)));
      await assert.rejects(manager.save(Booking, { body: "invalid" }));
    }
  });
  await assertStored({ rows: ["invalid", "invalid"], shipments: ["invalid", "invalid"] });
});
