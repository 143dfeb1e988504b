import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient, type Prisma } from "@prisma/client";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

const openOf = (t: Prisma.TransactionClient): Open => ({
  own: t,
  execute: (sql) => t.$executeRawUnsafe(sql),
  insert: (body) => t.booking.create({ data: { body } }),
  nest: (run) => t.$transaction((inner) => run(openOf(inner))),
});

testFramework("Prisma", "nightly/prisma.test.ts", (url) => {
  const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) });
  return {
    register(worker) {
      const inPrisma = (run: RunHandler) =>
        prisma.$transaction((t) => run(t, (sql) => t.$executeRawUnsafe(sql)), { timeout: 86_400_000 });

      worker.handler("orders", { within: { shop: inPrisma } }, async (tx, order, { shop }) => {
        await shop.booking.create({ data: { body: order.text } });
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => prisma.$transaction((t) => run(openOf(t)), { timeout: 60_000 }),
    executeOnPool: (sql) => prisma.$executeRawUnsafe(sql),
    close: () => prisma.$disconnect(),
  };
});
