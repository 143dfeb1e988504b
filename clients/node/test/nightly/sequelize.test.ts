import { AsyncLocalStorage } from "node:async_hooks";
import { DataTypes, Sequelize, type Transaction } from "sequelize";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

const context = new AsyncLocalStorage<Map<string, unknown>>();
Sequelize.useCLS({
  run: (action: () => unknown) => context.run(new Map(), action),
  bind: (action: () => unknown) => AsyncLocalStorage.bind(action),
  get: (key: string) => context.getStore()?.get(key),
  set: (key: string, value: unknown) => context.getStore()?.set(key, value),
});

testFramework("Sequelize", "nightly/sequelize.test.ts", (url) => {
  const sequelize = new Sequelize(url, { logging: false });
  const Booking = sequelize.define("booking", { body: DataTypes.TEXT }, { freezeTableName: true, timestamps: false });
  const openOf = (transaction: Transaction): Open => Object.assign(transaction, {
    own: transaction,
    execute: (sql: string) => sequelize.query(sql),
    insert: (body: string) => Booking.create({ body }),
    nest: (run: (inner: Open) => Promise<unknown>) => sequelize.transaction({ transaction }, (it) => run(openOf(it))),
  });
  return {
    register(worker) {
      const inSequelize = (run: RunHandler) =>
        sequelize.transaction((transaction) => run(transaction, (sql) => sequelize.query(sql, { transaction })));

      worker.handler("orders", { within: { shop: inSequelize } }, async (tx, order, { shop }) => {
        await Booking.create({ body: order.text }, { transaction: shop });
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => sequelize.transaction((transaction) => run(openOf(transaction))),
    executeOnPool: (sql) => sequelize.query(sql, { transaction: null }),
    close: () => sequelize.close(),
  };
});
