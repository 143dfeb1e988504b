import { DataTypes, Sequelize, type Transaction } from "sequelize";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

testFramework("Sequelize", "nightly/sequelize.test.ts", (url) => {
  const sequelize = new Sequelize(url, { logging: false });
  const Booking = sequelize.define("booking", { body: DataTypes.TEXT }, { freezeTableName: true, timestamps: false });
  const openOf = (transaction: Transaction): Open => ({
    execute: (sql) => sequelize.query(sql, { transaction }),
    insert: (body) => Booking.create({ body }, { transaction }),
    nest: (run) => sequelize.transaction({ transaction }, (inner) => run(openOf(inner))),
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
    executeOnPool: (sql) => sequelize.query(sql),
    close: () => sequelize.close(),
  };
});
