import { DataSource, EntitySchema, type EntityManager } from "typeorm";
import { testFramework, type Open } from "../events.js";

// eslint-disable-next-line @typescript-eslint/no-unsafe-class-instance-assignment -- TypeORM takes a plain object.
const Booking = new EntitySchema<{ id: number; body: string }>({
  name: "booking",
  columns: { id: { type: Number, primary: true, generated: true }, body: { type: String } },
});

const openOf = (manager: EntityManager): Open => ({
  execute: (sql) => manager.query(sql),
  insert: (body) => manager.save(Booking, { body }),
  nest: (run) => manager.transaction((inner) => run(openOf(inner))),
});

testFramework("TypeORM", "nightly/typeorm.test.ts", async (url) => {
  const dataSource = await new DataSource({ type: "postgres", url, entities: [Booking] }).initialize();
  return {
    async book(tx, order) {
      await dataSource.transaction((manager) =>
        tx.within("shop", (sql) => manager.query(sql), async () => {
          await manager.save(Booking, { body: order.text });
          await tx.send("shipments", order.text);
        }),
      );
    },
    transaction: (run) => dataSource.transaction((manager) => run(openOf(manager))),
    executeOnPool: (sql) => dataSource.query(sql),
    close: () => dataSource.destroy(),
  };
});
