import { DataTypes, Sequelize, type Transaction } from "sequelize";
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
    async book(tx, order) {
      await sequelize.transaction((transaction) =>
        tx.within("shop", (sql) => sequelize.query(sql, { transaction }), async () => {
          await Booking.create({ body: order.text }, { transaction });
          await tx.send("shipments", order.text);
        }),
      );
    },
    transaction: (run) => sequelize.transaction((transaction) => run(openOf(transaction))),
    executeOnPool: (sql) => sequelize.query(sql),
    close: () => sequelize.close(),
  };
});
