// Follows the alert for a silent machine, reads its summary and forgets it. `browser.rs` prepares the summaries.

import assert from "node:assert/strict";
import { browser, logIn } from "./chromium.mjs";

try {
  const { page, close } = await logIn({ viewport: { width: 1280, height: 800 } });
  const began = performance.now();
  await page.getByRole("link", { name: "View machines" }).click();
  await page.getByText("1 to 100 of 501").waitFor();
  console.log(`Chromium opened the page in ${Math.round(performance.now() - began)} ms`);

  const first = page.locator("#reports tbody tr").first();
  assert.match(await first.innerText(), /retired\s+Silent\s+Urgent: <img src=x>/);
  assert.equal(await first.locator("a, img").count(), 0);
  await first.getByText("Details").click();
  await first.getByText("<img src=x>: 7").waitFor();
  await first.getByRole("button", { name: "Forget machine" }).click();
  await page.getByText("1 to 100 of 500").waitFor();

  await page.getByLabel("Name").fill("shop-499");
  await page.getByRole("button", { name: "Find" }).click();
  assert.equal(await page.getByRole("link", { name: "shop-499" }).getAttribute("href"), "https://shop.example:1801");
  await close();
} finally {
  await browser.close();
}
