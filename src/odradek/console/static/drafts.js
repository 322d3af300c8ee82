// Keeps typed text through a reload, Back and other pages. The text can hold a secret, so the console stores it, and the browser only an id.
//
//   form[data-draft]         its fields are saved, except passwords and files, until its change succeeds
//   form[data-draft=editor]  its text stays after a change, and does not depend on the URL's parameters
//   form[data-draft-given]   the URL has filled it, so only this history entry's own draft replaces that
//   [data-discard]           discards the draft of its form
"use strict";

const SAVE_PAUSE_MS = 100;
const RESTORE_ATTEMPTS_MAX = 10;
// A browser rejects larger requests that are to outlast their page.
const KEEPALIVE_CHARACTERS_MAX = 15000;

document.addEventListener("DOMContentLoaded", () => {
  const form = document.querySelector("form[data-draft]");
  if (!form) return;
  const isEditor = form.dataset.draft === "editor";
  const latestKey = `draft of ${location.pathname}${isEditor ? "" : location.search}`;
  const isGiven = "draftGiven" in form.dataset;
  // Each page has its own draft, so that a duplicated tab does not overwrite its original's.
  const id = crypto.getRandomValues(new Uint32Array(4)).join("-");
  // Chromium can lose a history entry's state in a reload, so the tab also records which draft it shows.
  const shownKey = `shown ${latestKey}`;
  const isReload = performance.getEntriesByType("navigation")[0]?.type === "reload";
  const restoredId = history.state?.draft || (isReload && sessionStorage[shownKey]) || (!isGiven && sessionStorage[latestKey]) || "";
  sessionStorage[shownKey] = restoredId;
  const versionKey = (draftId) => `draft ${draftId}`;
  let version = 0;
  let savedVersion = 0;
  let isSaving = false;
  let isRestoring = false;

  // The hidden `version` is what the user has edited, so a restored form is still rejected if it is stale.
  const isKept = (field) => field.type === "hidden" ? field.name === "version" : !["password", "file"].includes(field.type);
  const fields = () => all("input[name], select[name], textarea[name]", form).filter((field) => isKept(field) && !field.closest(".result"));
  const isChoice = (field) => ["checkbox", "radio"].includes(field.type);
  const keyOf = (field) => (isChoice(field) ? `${field.name}=${field.value}` : field.name);

  function send() {
    const text = JSON.stringify(Object.fromEntries(fields().map((field) => [keyOf(field), isChoice(field) ? field.checked : field.value])));
    const pairs = Object.entries({ id, version: `${version}`, text });
    return post(`${root.dataset.cluster}draft/save`, pairs, {}, undefined, text.length <= KEEPALIVE_CHARACTERS_MAX).catch(() => null);
  }

  async function save() {
    sessionStorage[versionKey(id)] = ++version;
    sessionStorage[shownKey] = id;
    if (history.state?.draft !== id) history.replaceState({ draft: id }, "");
    if (isSaving) return;
    isSaving = true;
    for (let sentVersion = 0; sentVersion < version; await pause(SAVE_PAUSE_MS)) {
      sentVersion = version;
      if ((await send())?.ok) savedVersion = Math.max(savedVersion, sentVersion);
    }
    isSaving = false;
  }

  function discard() {
    for (const draftId of [id, restoredId]) delete sessionStorage[versionKey(draftId)];
    savedVersion = version;
  }

  async function restore() {
    const wanted = Number(sessionStorage[versionKey(restoredId)] ?? 0);
    let draft = { version: 0, text: "" };
    // The last edit of the previous page can still be on its way.
    for (let attempt = 0; attempt < RESTORE_ATTEMPTS_MAX && draft.version < wanted; attempt++) {
      if (attempt) await pause(SAVE_PAUSE_MS);
      const response = await post(`${root.dataset.cluster}draft/read`, [["id", restoredId]]).catch(() => null);
      if (response?.ok) draft = await response.json();
    }
    if (!draft.text || version) return;
    history.replaceState({ draft: restoredId }, "");
    const values = JSON.parse(draft.text);
    const isStale = values.version !== form.elements.version?.value;
    const restored = fields().filter((field) => Object.hasOwn(values, keyOf(field)));
    for (const field of restored) field[isChoice(field) ? "checked" : "value"] = values[keyOf(field)];
    isRestoring = true;
    for (const field of restored) field.dispatchEvent(new Event("input", { bubbles: true }));
    isRestoring = false;
    if (isEditor || isGiven) return;
    const note = document.getElementById("restored-template").content.cloneNode(true);
    note.querySelector("strong").hidden = !isStale;
    form.prepend(note);
  }

  form.addEventListener("input", ({ target }) => {
    if (isRestoring || !fields().includes(target)) return;
    // A search has one field for each kind of filter, and they share their text.
    if (target.type === "search") for (const twin of fields()) if (twin !== target && twin.name === target.name) twin.value = target.value;
    if (isEditor || !isGiven) sessionStorage[latestKey] = id;
    save();
  });
  // Running a script can remove it from the URL. A submitted search is in the URL.
  if (isEditor) form.addEventListener("submit", () => history.state?.draft || save());
  else form.addEventListener(form.getAttribute("method") === "post" ? "done" : "submit", discard);
  form.addEventListener("click", ({ target }) => {
    const control = target.closest("[data-discard]");
    if (control) discard();
    if (control?.matches("button")) location.reload();
  });
  addEventListener("pagehide", () => savedVersion < version && send());
  // A long text cannot be sent once the page has gone, so the browser prompts first.
  addEventListener("beforeunload", (event) => {
    const length = fields().reduce((total, field) => total + field.value.length, 0);
    if (savedVersion < version && length > KEEPALIVE_CHARACTERS_MAX / 2) event.preventDefault();
  });
  restore();
});
