import { knex, worker } from "./app.js";

await worker.run(); // Until SIGTERM or Ctrl-C.
await knex.destroy();
