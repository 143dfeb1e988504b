// Looks at pages of the console for overflow and accessibility, at two widths, light and dark. HANDFAST_PICTURES names a
// directory for screenshots.
//
//     node look.mjs PAGE...

import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import assert from "node:assert/strict";
import { browser, logIn, url } from "./chromium.mjs";

const pictures = process.env.HANDFAST_PICTURES;
const axe = await readFile(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const faults = [];

try {
  for (const [width, colorScheme] of [[1280, "light"], [390, "dark"]]) {
    const { page, close } = await logIn({ viewport: { width, height: 800 }, colorScheme });
    for (const path of process.argv.slice(2)) {
      await page.goto(`${url}/${path}`);
      if (pictures) {
        const name = path.replace(/[^a-z-]+/g, "_").slice(0, 30) || "overview";
        await page.screenshot({ path: `${pictures}/${name}-${width}.png`, fullPage: true });
      }
      await page.evaluate("document.querySelectorAll('details').forEach((details) => { details.open = true; })");
      const tooWide = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
      if (tooWide > 0) faults.push(`${path} is ${tooWide} pixels too wide for ${width}`);
      await page.evaluate(axe);
      const { violations } = await page.evaluate("axe.run()");
      faults.push(...violations.map(({ help, nodes }) => `${path} at ${width}: ${help}: ${nodes[0].html}`));
    }
    await close();
  }
  assert.deepEqual(faults, []);
} finally {
  await browser.close();
}
