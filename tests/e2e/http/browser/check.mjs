// Looks at each page of the console in Debian's Chromium: at two widths, light and dark, by keyboard, and without scripts.
//
//     node check.mjs URL PAGE... [--pictures DIR]

import { mkdir, readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const given = process.argv.slice(2);
const at = given.indexOf("--pictures");
const pictures = at < 0 ? null : given.splice(at, 2)[1];
const [url, ...paths] = given;
const axe = await readFile(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", chromiumSandbox: process.getuid() !== 0 });

const open = async (settings) => {
  const context = await browser.newContext(settings);
  // A busy machine needs long for a page.
  context.setDefaultTimeout(120_000);
  const page = await context.newPage();
  const wrong = [];
  page.on("request", (request) => request.url().startsWith(url) || wrong.push(`asks ${request.url()}`));
  page.on("console", (message) => {
    // One of the pages says that there is no such queue.
    if (message.type() === "error" && !message.text().includes("status of 404")) wrong.push(message.text());
  });
  page.on("pageerror", (error) => wrong.push(String(error)));
  return { page, wrong, close: () => context.close() };
};

const looks = async () => {
  if (pictures) await mkdir(pictures, { recursive: true });
  for (const width of [1280, 390]) {
    for (const colorScheme of ["light", "dark"]) {
      const { page, wrong, close } = await open({ viewport: { width, height: 800 }, colorScheme });
      for (const path of paths) {
        await page.goto(url + path);
        if (pictures) {
          const name = path.replace(/[^a-z-]+/g, "_").slice(0, 30);
          await page.screenshot({ path: `${pictures}/${name}-${width}-${colorScheme}.png`, fullPage: true });
        }
        const tooWide = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
        assert.ok(tooWide <= 0, `${path} is ${tooWide} pixels too wide for ${width}`);
        await page.evaluate(axe);
        const { violations } = await page.evaluate("axe.run()");
        const found = violations.map(({ id, help, nodes }) => `${id}: ${help}: ${nodes.map((node) => node.html)}`);
        assert.deepEqual(found, [], `${path} at ${width}, ${colorScheme}`);
      }
      assert.deepEqual(wrong, []);
      await close();
    }
  }
};

// Presses Tab until this element has the focus.
const tabTo = async (page, text) => {
  for (let presses = 0; presses < 60; presses += 1) {
    await page.keyboard.press("Tab");
    const focused = await page.evaluate("document.activeElement.textContent.trim()");
    if (focused.startsWith(text)) return;
  }
  assert.fail(`no Tab leads to ${text}`);
};

const keyboard = async () => {
  const { page, wrong, close } = await open({});
  await page.goto(url);
  await tabTo(page, "Dead letters");
  await page.keyboard.press("Enter");
  await page.waitForURL("**/dead-letters");
  await tabTo(page, "Return");
  await page.keyboard.press("Enter");
  await page.getByRole("status").getByText("returned.").waitFor();
  assert.deepEqual(wrong, []);
  await close();
};

const withoutScripts = async () => {
  const { page, close } = await open({ javaScriptEnabled: false });
  await page.goto(`${url}/queues`);
  await page.getByText("Create a queue").click();
  await page.getByLabel("Name", { exact: true }).fill("without scripts");
  await page.getByRole("button", { name: "Create", exact: true }).click();
  await page.getByText("Send a message").click();
  await page.getByLabel("Body").fill("by hand");
  await page.getByRole("button", { name: "Send", exact: true }).click();
  await page.getByText("Message sent.").waitFor();
  await page.getByText("by hand").first().waitFor();
  await close();
};

try {
  await looks();
  await keyboard();
  await withoutScripts();
} finally {
  await browser.close();
}
