// Exchanges the parts of a page that have changed, every few seconds. Without this script a page is as old as its last loading.
"use strict";

const EVERY = 5000;

// A link that works once needs no click.
document.querySelector("form[data-at-once]")?.requestSubmit();

// The result of a form is told once, not again when somebody loads the page anew.
const here = new URL(location.href);
if (here.searchParams.has("done")) {
  for (const name of ["done", "number", "held"]) here.searchParams.delete(name);
  history.replaceState(null, "", here);
}

// Somebody works in this part: it keeps its content until that is over.
const inUse = (part) => {
  const selection = getSelection();
  return part.contains(document.activeElement)
    || part.querySelector(":checked, details[open]") !== null
    || (!selection.isCollapsed && selection.containsNode(part, true));
};

const refresh = async () => {
  const parts = [...document.querySelectorAll("[data-live]")];
  if (document.hidden || parts.length === 0) return;
  const answer = await fetch(here, { redirect: "manual" });
  // The sign-in has ended.
  if (answer.type === "opaqueredirect") return location.reload();
  if (!answer.ok) return;
  const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
  for (const part of parts) {
    const next = fresh.getElementById(part.id);
    if (next && next.innerHTML !== part.innerHTML && !inUse(part)) part.replaceWith(document.importNode(next, true));
  }
};

const stale = document.getElementById("stale");
const again = async () => {
  try {
    await refresh();
    if (stale) stale.hidden = true;
  } catch {
    if (stale) stale.hidden = false;
  }
  setTimeout(again, EVERY);
};
if (stale) setTimeout(again, EVERY);
