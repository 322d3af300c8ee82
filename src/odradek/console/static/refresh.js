// Keeps a page current, or shows that it is not. Each `[data-refresh=SECONDS]` element and the heading are patched from the page's URL.
// Elements that remain are changed in place, so they keep their focus, selection, typed text and scroll position.
"use strict";

// A page counts as outdated when its refresh is this late. That is more than the console waits for a service.
const REFRESH_LATE_MS = 8000;
const REFRESH_TIMEOUT_MS = 30000;
// A page that does not refresh shows its age after this long.
const UNREFRESHED_MS = 60000;

const freshness = { time: Date.now(), problem: "", isLoading: false, timer: 0 };
const regionsOf = (page) => all("[data-refresh]", page);
const intervalMs = () => Math.min(...regionsOf(document).map((region) => region.dataset.refresh * 1000));

// What an element is about. A row or a button that has the focus must not turn into that of another topic.
function identity(element) {
  if (element.matches("tr")) return element.querySelector("a")?.getAttribute("href") ?? element.cells[0]?.textContent;
  if (element.matches("foreignObject")) return element.querySelector("a")?.getAttribute("href");
  if (element.matches("section")) return element.ariaLabel ?? element.querySelector("[role=region]")?.ariaLabel;
  return element.getAttribute("href") ?? element.getAttribute("action") ?? element.dataset.values ?? element.dataset.name;
}

const keyOf = (element) => JSON.stringify([element.nodeName, element.id, element.classList[0], identity(element)]);

function patch(current, fresh) {
  if (current.isEqualNode(fresh) || current.matches("form[aria-busy], .result")) return;
  const isOwn = (name) => name === "open" && current.matches("details");
  for (const name of current.getAttributeNames()) if (!fresh.hasAttribute(name) && !isOwn(name)) current.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (current.getAttribute(name) !== value && !isOwn(name)) current.setAttribute(name, value);
  patchChildren(current, fresh);
}

function patchChildren(current, fresh) {
  const unmatched = Map.groupBy(current.children, keyOf);
  const pairs = [...fresh.childNodes].map((node) => [node, node instanceof Element ? unmatched.get(keyOf(node))?.shift() : undefined]);
  for (const element of [...unmatched.values()].flat()) element.remove();
  let next = current.firstChild;
  const dropNext = () => {
    const dropped = next;
    next = next.nextSibling;
    dropped.remove();
  };
  for (const [node, match] of pairs) {
    if (match) {
      while (!(next instanceof Element)) dropNext();
      if (match === next) next = next.nextSibling;
      else current.insertBefore(match, next);
      patch(match, node);
    } else if (node instanceof Text && next instanceof Text) {
      if (next.data !== node.data) next.data = node.data;
      next = next.nextSibling;
    } else current.insertBefore(node, next);
  }
  while (next) dropNext();
}

// Moving an element or changing a text ends the focus or the selection in it.
function keepingFocus(change) {
  const focused = document.activeElement;
  const { anchorNode, anchorOffset, focusNode, focusOffset, isCollapsed } = getSelection();
  change();
  if (focused.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true });
  if (isCollapsed || !anchorNode.isConnected || !focusNode.isConnected) return;
  const within = (node, offset) => [node, Math.min(offset, node.length ?? node.childNodes.length)];
  getSelection().setBaseAndExtent(...within(anchorNode, anchorOffset), ...within(focusNode, focusOffset));
}

// Returns why the page could not be updated, or "".
async function update() {
  const response = await fetch(location.href, { headers: { "x-refresh": "1" }, signal: AbortSignal.timeout(REFRESH_TIMEOUT_MS) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const kinds = (within) => JSON.stringify(regionsOf(within).map((region) => region.dataset.kind));
  if (kinds(page) === kinds(document)) {
    const parts = (within) => all("main > .heading, [data-refresh]", within);
    const freshParts = parts(page);
    keepingFocus(() => parts(document).forEach((part, index) => patch(part, freshParts[index])));
    return "";
  }
  if (response.status === 401) return "You are signed out.";
  if (!response.ok) return `${page.querySelector("main h2")?.textContent ?? "The console is not responding"}.`;
  if (document.querySelector("dialog[open]")) return "It reloads when you close the dialog.";
  location.reload();
  return "";
}

async function refresh() {
  if (freshness.isLoading) return;
  clearTimeout(freshness.timer);
  if (!document.hidden) {
    freshness.isLoading = true;
    freshness.problem = await update().catch(() => "The console is not responding.");
    freshness.isLoading = false;
    if (!freshness.problem) freshness.time = Date.now();
    showFreshness();
  }
  freshness.timer = setTimeout(refresh, intervalMs());
}

function showFreshness() {
  if (document.hidden) return;
  const ageMs = Date.now() - freshness.time;
  const isRefreshed = regionsOf(document).length > 0;
  const isOutdated = isRefreshed && Boolean(freshness.problem || ageMs > intervalMs() + REFRESH_LATE_MS);
  // A running stream is current, and a page that is only a form shows no state.
  const isTimeless = document.querySelector("[data-running]:not([hidden]), main > form[method=post], .sign-in");
  const isOld = !isRefreshed && ageMs > UNREFRESHED_MS && !isTimeless;
  const time = `${new Date(freshness.time).toISOString().slice(11, 19)} UTC`;
  const reason = freshness.problem || "It is being updated.";
  const text = isOutdated ? `This page is outdated: it shows the state at ${time}. ${reason}` : `This page shows the state at ${time}.`;
  const banner = document.getElementById("freshness");
  root.toggleAttribute("data-outdated", isOutdated);
  banner.hidden = !isOutdated && !isOld;
  if (!banner.hidden && banner.querySelector("strong").textContent !== text) banner.querySelector("strong").textContent = text;
}

document.addEventListener("DOMContentLoaded", () => {
  document.querySelector("#freshness button").addEventListener("click", () => location.reload());
  setInterval(showFreshness, 1000);
  if (!regionsOf(document).length) return;
  // The first response does not wait for a slow service, so its panel is requested again immediately.
  freshness.timer = setTimeout(refresh, document.querySelector("[data-waiting]") ? 0 : intervalMs());
  document.addEventListener("visibilitychange", refresh);
});
