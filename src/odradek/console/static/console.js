// The script of every page. Pages opt in with data attributes; all markup comes from the server's escaped templates.
//
//   form[action][method=post]  posted as JSON; shows the equivalent command line, and errors or previews in its `.result`
//   form[data-submit]          a GET form that is submitted when a list or a checkbox changes
//   [data-when="name=a,b"]     shown while the form's field has one of these values
//   [data-open=ID]             opens a dialog, and fills its fields from `data-values`
//   [data-preview]             a review of a form's input, which ends when that input changes
//   [data-stream=URL]          receives server-sent events into its `[data-slot]` elements
//   button[data-reviews]       requests the effect of its dialog's change, also when the dialog opens
//   [data-download]            a link, or a button with `data-fields`, whose download is reported in `#download`
//   [data-centered]            starts scrolled to its current link, or else its first
//   tr[data-expand]            shows the target of its link below itself
"use strict";

const LIVE_ROWS_MAX = 500;
const DRAFT_CHARACTERS_MAX = 4000;
const FILE_BYTES_MAX = 16 << 20;
const root = document.documentElement;
const all = (selector, within = document) => [...within.querySelectorAll(selector)];

// This runs before the first paint, so the page does not flash in the wrong theme.
if (localStorage.theme) root.dataset.theme = localStorage.theme;

// A link or a history entry can have a secret. The server gives the address without it.
if (root.dataset.address) history.replaceState(history.state, "", root.dataset.address + location.hash);

function toggleTheme() {
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = root.dataset.theme = isDark ? "light" : "dark";
}

function notice(text) {
  const element = document.getElementById("notice-template").content.firstElementChild.cloneNode(true);
  element.querySelector("strong").textContent = text;
  return element;
}

const unreachable = () => notice("The console is not responding.");

async function showResponse(target, response) {
  const text = await response.text();
  if (response.headers.get("content-type")?.startsWith("text/html")) target.innerHTML = text;
  else target.replaceChildren(notice(text));
}

// Reviews

// The form and the input that each review belongs to.
const reviews = new WeakMap();

function selectedText(field) {
  const text = field.matches("[data-editor]") ? field.value.slice(field.selectionStart, field.selectionEnd) : "";
  return text.trim() ? text : "";
}

function inputOf(form) {
  const fields = all("input, select, textarea", form).filter((field) => !field.closest(".result"));
  return JSON.stringify(fields.map((field) => [field.value, field.checked, selectedText(field)]));
}

// `source` has the form and its input at the time of the request, because the user can type while the response is on its way.
function addReviews(container, source) {
  for (const review of all("[data-preview]", container)) if (!reviews.has(review)) reviews.set(review, source);
  endOutdatedReviews();
}

function endOutdatedReviews() {
  for (const review of all("[data-preview]")) {
    const source = reviews.get(review);
    if (source && source.input === inputOf(source.form)) continue;
    review.replaceWith(document.getElementById("outdated-template").content.cloneNode(true));
  }
}

// Forms

async function fieldsOf(form, submitter, isDraft) {
  const secrets = new Set(all("[type=password]", form).map((input) => input.name));
  const pairs = [];
  for (const [name, value] of new FormData(form, submitter)) {
    if (value instanceof File) {
      pairs.push([`${name}.name`, value.name]);
      if (!isDraft) pairs.push([name, await fileText(value)]);
    } else if (!isDraft) pairs.push([name, value]);
    else if (!secrets.has(name)) pairs.push([name, value.slice(0, DRAFT_CHARACTERS_MAX).toWellFormed()]);
  }
  return pairs;
}

async function fileText(file) {
  if (file.size > FILE_BYTES_MAX) throw new RangeError("The file is larger than 16 MiB. Import it with the command line.");
  const bytes = await file.arrayBuffer();
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    if (!text.includes("\0")) return text;
  } catch {
    // The error has no position, so the line is found below.
  }
  const validStart = new TextDecoder().decode(bytes).split(/[\0\ufffd]/, 1)[0];
  const line = validStart.split(/\r\n?|\n/).length;
  throw new RangeError(`Line ${line} of ${file.name} is not UTF-8 text. Save the file as UTF-8.`);
}

function post(url, pairs, headers = {}, signal = undefined, keepalive = false) {
  const token = document.querySelector("meta[name=csrf-token]").content;
  headers = { "content-type": "application/json", "x-csrf-token": token, ...headers };
  return fetch(url, { method: "POST", headers, body: JSON.stringify(pairs), signal, keepalive });
}

// The latest request of each form, and its id. The server runs an id once, so the same request keeps its id until the server rejects it.
const submissions = new WeakMap();

function setSubmission(form, submission) {
  submissions.set(form, submission);
  form.dispatchEvent(new Event("submission"));
}

function submissionId(form, url, pairs) {
  const request = JSON.stringify([url, pairs]);
  if (submissions.get(form)?.request !== request) setSubmission(form, { request, id: crypto.getRandomValues(new Uint32Array(4)).join("-") });
  return submissions.get(form).id;
}

async function submit(form, submitter) {
  if (form.ariaBusy) return;
  const source = { form, input: inputOf(form) };
  const ownResult = form.querySelector(".result");
  // An edit can end a review while its request is running, and an error must still appear.
  const resultArea = () => (ownResult?.isConnected ? ownResult : document.getElementById("toast"));
  form.ariaBusy = "true";
  let isLeaving = false;
  try {
    const pairs = await fieldsOf(form, submitter, false);
    if (submitter) submitter.disabled = true;
    const url = submitter?.getAttribute("formaction") ?? form.getAttribute("action");
    const response = await post(url, pairs, { "x-submission": submissionId(form, url, pairs) });
    if (response.headers.get("content-type") !== "application/json") {
      // These can come from a proxy, while the console is still making the change.
      if (![502, 504].includes(response.status)) setSubmission(form, undefined);
      const result = resultArea();
      const preview = result.querySelector("[data-preview]");
      await showResponse(result, response);
      if (preview?.contains(submitter) && !result.querySelector("[data-preview]")) result.prepend(preview);
      addReviews(result, source);
      result.scrollIntoView({ block: "nearest" });
      if (!document.activeElement.matches("input, select, textarea")) result.querySelector("[data-effect] [name=confirm]")?.focus();
      return;
    }
    const done = await response.json();
    // What the user has typed since the request is not part of the change, so its draft stays.
    if (inputOf(form) === source.input) form.dispatchEvent(new Event("done"));
    else setSubmission(form, undefined);
    if (done.message) sessionStorage.done = JSON.stringify(done);
    isLeaving = true;
    if (done.location) location.assign(done.location);
    else location.reload();
  } catch (error) {
    resultArea().replaceChildren(error instanceof RangeError ? notice(error.message) : unreachable());
  } finally {
    if (!isLeaving) form.ariaBusy = null;
    if (!isLeaving && submitter) submitter.disabled = false;
  }
}

const ownElement = (form, selector) => all(selector, form).find((element) => !element.closest(".result"));
const drafts = new WeakMap();

function updateForm(form) {
  for (const element of all("[data-when]", form)) {
    const [name, values] = element.dataset.when.split("=");
    element.hidden = !values.split(",").includes(form.elements.namedItem(name).value);
    for (const input of all("input, select, textarea", element)) input.disabled = element.hidden;
  }
  const code = ownElement(form, "[data-command] code");
  if (!code || form.closest("dialog:not([open])")) return;
  clearTimeout(drafts.get(form));
  const timer = setTimeout(async () => {
    const response = await post(form.getAttribute("action"), await fieldsOf(form, null, true), { "x-draft": "1" }).catch(() => null);
    const command = response?.ok ? (await response.json()).command : "";
    if (drafts.get(form) === timer) code.textContent = command;
  }, code.textContent ? 150 : 0);
  drafts.set(form, timer);
}

// The values with which each dialog's form was opened.
const openedValues = new WeakMap();

function openDialog(dialog, values, restore = undefined) {
  const form = dialog.querySelector("form");
  // `reset` does not restore hidden fields, whose value is their default.
  for (const input of all("input[type=hidden]", dialog)) input.value = input.dataset.initial ??= input.value;
  form?.reset();
  form?.querySelector(".result").replaceChildren();
  for (const [name, value] of Object.entries(values)) {
    const input = form.elements.namedItem(name);
    if (input) input.value = value;
    for (const text of all(`[data-shows="${name}"]`, form)) text.textContent = value;
  }
  dialog.showModal();
  dialog.querySelector("input:not([type=hidden], [readonly]), select, textarea")?.focus();
  if (!form) return;
  openedValues.set(form, values);
  restore?.(form);
  updateForm(form);
  form.querySelector("[data-reviews]")?.click();
}

function showDone() {
  const done = JSON.parse(sessionStorage.done ?? "null");
  if (!done) return;
  delete sessionStorage.done;
  const toast = document.getElementById("toast");
  toast.append(document.getElementById("done-template").content.cloneNode(true));
  toast.querySelector("strong").textContent = done.message;
  toast.querySelector("code").textContent = done.command;
  setTimeout(() => toast.matches(":hover, :focus-within") || toast.replaceChildren(), 12000);
}

// Server-sent events. They are read with `fetch`, because EventSource cannot post and would restart a finished search.

const streams = new WeakMap();
const POLL_PAUSE_MS_MIN = 50;
const POLL_PAUSE_MS_MAX = 500;
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function stream(panel, request, source = undefined) {
  streams.get(panel)?.abort();
  const controller = new AbortController();
  streams.set(panel, controller);
  const slot = (name) => panel.querySelector(`[data-slot="${name}"]`);
  const focusedId = panel.contains(document.activeElement) && document.activeElement.id;
  const progress = panel.querySelector("progress");
  for (const element of all("[data-slot]", panel)) element.replaceChildren();
  for (const element of all("[data-running]", panel)) element.hidden = false;
  slot("status").textContent = "Loading…";
  progress.value = 0;
  let ending = "Stopped";
  try {
    const response = await request({ "x-fragment": "1", "x-polls": "1" }, controller.signal);
    if (!response.ok) {
      ending = "Failed";
      return await showResponse(slot("failure"), response);
    }
    ending = "Disconnected";
    for await (const [name, data] of events(response, controller.signal)) {
      if (name === "end") ending = null;
      else if (name === "progress") Object.assign(progress, { hidden: data === null, value: data ?? 0 });
      else if (name === "address") history.replaceState(history.state, "", data);
      else if (name === "download") Object.assign(document.createElement("a"), { href: data, download: "" }).click();
      else if (name === "status") slot(name).textContent = data;
      else if (name === "prepend" || name === "append") addRows(slot("rows"), name, data);
      else {
        slot(name).innerHTML = data;
        if (source) addReviews(slot(name), source);
      }
      if (name === "axes" && focusedId) document.getElementById(focusedId)?.focus();
      if (name === "failure") ending = "Failed";
    }
  } catch {
    if (controller.signal.aborted) ending = "Stopped";
    else slot("failure").replaceChildren(unreachable());
  } finally {
    if (streams.get(panel) === controller) {
      for (const element of all("[data-running]", panel)) element.hidden = true;
      const status = slot("status");
      if (ending) status.textContent = status.textContent === "Loading…" ? ending : `${ending} · ${status.textContent}`;
    }
  }
}

// A browser has six connections to a host for all its tabs, so no stream keeps one. Its later events wait in a mailbox on the server.
async function* events(response, signal) {
  const url = `${root.dataset.cluster}events`;
  const mailbox = ["mailbox", response.headers.get("x-mailbox")];
  const stop = () => post(url, [mailbox, ["stop", "1"]], {}, undefined, true).catch(() => null);
  signal.addEventListener("abort", stop);
  addEventListener("pagehide", stop);
  try {
    for (let pauseMs = POLL_PAUSE_MS_MIN; response.ok; pauseMs = Math.min(1.3 * pauseMs, POLL_PAUSE_MS_MAX)) {
      for (const message of (await response.text()).split("\n\n").filter(Boolean)) {
        signal.throwIfAborted();
        const [nameLine, dataLine] = message.split("\n");
        const name = nameLine.slice("event: ".length);
        yield [name, JSON.parse(dataLine.slice("data: ".length))];
        if (name === "end" || name === "failure") return;
      }
      await pause(pauseMs);
      response = await post(url, [mailbox], {}, signal);
    }
  } finally {
    signal.removeEventListener("abort", stop);
    removeEventListener("pagehide", stop);
  }
}

function addRows(body, where, html) {
  body.querySelector("[data-placeholder]")?.remove();
  const before = body.rows.length;
  const open = body.querySelector(".expansion");
  const top = open?.getBoundingClientRect().top;
  body.insertAdjacentHTML(where === "prepend" ? "afterbegin" : "beforeend", html);
  if (where === "prepend") for (const row of [...body.rows].slice(0, body.rows.length - before)) row.classList.add("fresh");
  // A record that the user has opened stays, and keeps its position on the screen.
  const rows = all(":scope > tr:not(.expansion, :has(+ .expansion))", body);
  const excess = rows.length - (Number(body.dataset.rowsMax) || LIVE_ROWS_MAX);
  if (excess > 0) for (const row of where === "prepend" ? rows.slice(-excess) : rows.slice(0, excess)) row.remove();
  if (open) scrollBy(0, open.getBoundingClientRect().top - top);
}

async function runQuery(form) {
  const source = { form, input: inputOf(form) };
  const pairs = await fieldsOf(form, null, false);
  pairs.push(["selection", selectedText(form.querySelector("[data-editor]"))]);
  const panel = Object.assign(document.getElementById(form.dataset.streamTo), { hidden: false });
  stream(panel, (headers, signal) => post(form.getAttribute("action"), pairs, headers, signal), source);
}

function download({ href, dataset }) {
  const template = document.getElementById("download-template");
  template.after(template.content);
  const panel = document.getElementById("download");
  const posted = (headers, signal) => post(dataset.download, Object.entries(JSON.parse(dataset.fields)), headers, signal);
  stream(panel, href ? (headers, signal) => fetch(href, { headers, signal }) : posted);
  panel.scrollIntoView({ block: "nearest" });
}

// Fragments

async function load(target, url) {
  try {
    await showResponse(target, await fetch(url, { headers: { "x-fragment": "1" } }));
  } catch {
    target.replaceChildren(unreachable());
  }
}

async function toggleRow(row) {
  const link = row.querySelector("a");
  link.ariaExpanded = link.ariaExpanded !== "true";
  if (link.ariaExpanded !== "true") return row.nextElementSibling.remove();
  const expansion = row.parentNode.insertRow(row.sectionRowIndex + 1);
  expansion.className = "expansion";
  const cell = Object.assign(expansion.insertCell(), { colSpan: [...row.cells].filter((one) => one.offsetWidth).length });
  cell.textContent = "Loading…";
  await load(cell, link.href);
}

// Wiring

async function copy(button) {
  const source = button.parentNode.querySelector("code");
  if (navigator.clipboard) await navigator.clipboard.writeText(source.textContent);
  else getSelection().selectAllChildren(source);
  const icon = button.querySelector("use");
  const show = (name) => icon.setAttribute("href", icon.getAttribute("href").replace(/#.*/, `#${name}`));
  show("check");
  setTimeout(show, 1500, "copy");
}

document.addEventListener("click", (event) => {
  const on = (selector) => event.target.closest(selector);
  for (const menu of all(".dropdown[open]")) if (!menu.contains(event.target) || on(".menu")) menu.open = false;
  if (event.ctrlKey || event.metaKey || event.shiftKey) return;
  if (on("[data-open]")) openDialog(document.getElementById(on("[data-open]").dataset.open), JSON.parse(on("[data-open]").dataset.values ?? "{}"));
  else if (on("[data-close]")) on("dialog") ? on("dialog").close() : on("#toast").replaceChildren();
  else if (on("[data-copy]")) copy(on("[data-copy]"));
  else if (on("[data-theme-toggle]")) toggleTheme();
  else if (on("[data-previews]")) on("form").querySelector("[data-preview]")?.remove();
  else if (on("[data-stop]")) streams.get(on("[data-stream]"))?.abort();
  else if (on("[data-download]")) {
    event.preventDefault();
    download(on("[data-download]"));
  } else if (on(".expansion [data-replace]")) {
    event.preventDefault();
    load(on(".expansion > td"), on("a").href);
  } else if (on("tr[data-expand]") && getSelection().isCollapsed) {
    event.preventDefault();
    toggleRow(on("tr"));
  }
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.getAttribute("method") !== "post") return;
  event.preventDefault();
  // A field can change without an event, so a review is checked again before it acts.
  endOutdatedReviews();
  if (!(event.submitter ?? form).isConnected) return;
  if (form.dataset.streamTo) runQuery(form);
  else submit(form, event.submitter);
});

document.addEventListener("input", ({ target }) => {
  if (!target.form) return;
  endOutdatedReviews();
  updateForm(target.form);
  if ("submit" in target.form.dataset && target.matches("select, [type=checkbox]")) target.form.requestSubmit();
});

document.addEventListener("selectionchange", endOutdatedReviews);

// After Back, the browser restores fields later than DOMContentLoaded, and without input events.
addEventListener("pageshow", () => all("form").forEach(updateForm));

// A form stays disabled after its change, also in a page that Back restores from memory.
addEventListener("pageshow", (event) => event.persisted && document.querySelector("form[aria-busy]") && location.reload());

let previousKey = "";
document.addEventListener("keydown", (event) => {
  const { key, target } = event;
  if (key === "Escape") for (const menu of all(".dropdown[open]")) menu.open = false;
  if (key === "Enter" && (event.ctrlKey || event.metaKey) && target.form) return target.form.querySelector("button:not([type])")?.click();
  if (event.ctrlKey || event.metaKey || event.altKey || target.matches("input, select, textarea") || target.closest("dialog")) return;
  const isJump = previousKey === "g";
  previousKey = isJump ? "" : key;
  if (isJump) all(".nav a").find((link) => link.dataset.key === key)?.click();
  else if (key === "?") document.getElementById("shortcuts").showModal();
  else if (key === "/") {
    event.preventDefault();
    document.querySelector("main [type=search]")?.focus();
  } else if (key === "j" || key === "k") {
    const links = all("main tbody > tr:not(.expansion) > td:first-child a");
    links[Math.max(0, links.indexOf(document.activeElement) + (key === "j" ? 1 : -1))]?.focus();
  }
});

document.addEventListener("DOMContentLoaded", () => {
  all("form").forEach(updateForm);
  showDone();
  const current = document.querySelector(".nav [aria-current]");
  if (current) current.parentNode.scrollLeft = current.offsetLeft - 80;
  for (const area of all("[data-centered]")) {
    const [outer, inner] = [area, area.querySelector("[aria-current]") ?? area.querySelector("a")].map((one) => one.getBoundingClientRect());
    area.scrollLeft = inner.left - outer.left - (outer.width - inner.width) / 2;
  }
  for (const panel of all("[data-stream]")) {
    if (panel.dataset.stream) stream(panel, (headers, signal) => fetch(panel.dataset.stream, { headers, signal }));
  }
});
