// Keeps typed text through a reload, Back and other pages. The text can hold a secret, so the console stores it, and the browser only an id.
//
//   form[data-draft]         its fields are saved, except passwords and files, until its change succeeds
//   form[data-draft=editor]  its text stays after a change, and does not depend on the URL's parameters
//   form[data-draft-given]   the URL has filled it, so only this history entry's own draft replaces that
//   dialog form              it opens again with its fields, until the user closes it or its change succeeds
//   [data-discard]           discards the draft of its form
"use strict";

const SAVE_PAUSE_MS = 100;
const RESTORE_ATTEMPTS_MAX = 10;
// A browser rejects larger requests that are to outlast their page.
const KEEPALIVE_CHARACTERS_MAX = 15000;

const versionKey = (draftId) => `draft ${draftId}`;
const isChoice = (field) => ["checkbox", "radio"].includes(field.type);
const draftKeyOf = (field) => (isChoice(field) ? `${field.name}=${field.value}` : field.name);

// The hidden `version` is what the user has edited, so a restored form is still rejected if it is stale. A confirmation is typed again.
function keptFields(form) {
  const isKept = (field) => (field.type === "hidden" ? field.name === "version" : !["password", "file"].includes(field.type));
  return all("input[name], select[name], textarea[name]", form).filter((field) => isKept(field) && field.name !== "confirm" && !field.closest(".result"));
}

// Each page has its own drafts, so that a duplicated tab does not overwrite its original's.
class Draft {
  id = crypto.getRandomValues(new Uint32Array(4)).join("-");
  version = 0;
  #form;
  #savedVersion = 0;
  #isSaving = false;

  constructor(form) {
    this.#form = form;
    addEventListener("pagehide", () => this.#savedVersion < this.version && this.#send());
    // A long text cannot be sent once the page has gone, so the browser prompts first.
    addEventListener("beforeunload", (event) => {
      if (this.#savedVersion < this.version && this.#text().length > KEEPALIVE_CHARACTERS_MAX) event.preventDefault();
    });
  }

  // With its unanswered submission, a restored form does not repeat a change whose response the user never saw.
  #text() {
    const form = this.#form;
    const values = Object.fromEntries(keptFields(form).map((field) => [draftKeyOf(field), isChoice(field) ? field.checked : field.value]));
    const submission = submissions.get(form);
    const isKept = submission?.request.length < KEEPALIVE_CHARACTERS_MAX / 2 && !form.querySelector("[type=password], [type=file]");
    return JSON.stringify({ values, opened: openedValues.get(form), submission: isKept ? submission : undefined });
  }

  #send() {
    const text = this.#text();
    const pairs = Object.entries({ id: this.id, version: `${this.version}`, text });
    return post(`${root.dataset.cluster}draft/save`, pairs, {}, undefined, text.length <= KEEPALIVE_CHARACTERS_MAX).catch(() => null);
  }

  async save() {
    sessionStorage[versionKey(this.id)] = ++this.version;
    if (this.#isSaving) return;
    this.#isSaving = true;
    for (let sentVersion = 0; sentVersion < this.version; await pause(SAVE_PAUSE_MS)) {
      sentVersion = this.version;
      if ((await this.#send())?.ok) this.#savedVersion = Math.max(this.#savedVersion, sentVersion);
    }
    this.#isSaving = false;
  }

  discard() {
    delete sessionStorage[versionKey(this.id)];
    this.#savedVersion = this.version;
  }
}

async function readDraft(draftId) {
  const wanted = Number(sessionStorage[versionKey(draftId)] ?? 0);
  let draft = { version: 0, text: "" };
  // The last edit of the previous page can still be on its way.
  for (let attempt = 0; attempt < RESTORE_ATTEMPTS_MAX && draft.version < wanted; attempt++) {
    if (attempt) await pause(SAVE_PAUSE_MS);
    const response = await post(`${root.dataset.cluster}draft/read`, [["id", draftId]]).catch(() => null);
    if (response?.ok) draft = await response.json();
  }
  return draft.text ? JSON.parse(draft.text) : null;
}

function fillIn(form, { values, submission }) {
  const restored = keptFields(form).filter((field) => Object.hasOwn(values, draftKeyOf(field)));
  for (const field of restored) field[isChoice(field) ? "checked" : "value"] = values[draftKeyOf(field)];
  for (const field of restored) field.dispatchEvent(new CustomEvent("input", { bubbles: true, detail: "restored" }));
  if (submission) submissions.set(form, submission);
}

const isEdit = (form, event) => event.detail !== "restored" && keptFields(form).includes(event.target);

function restoredNote(isStale) {
  const note = document.getElementById("restored-template").content.firstElementChild.cloneNode(true);
  note.querySelector("strong").hidden = !isStale;
  return note;
}

async function keepForm(form) {
  const isEditor = form.dataset.draft === "editor";
  const latestKey = `draft of ${location.pathname}${isEditor ? "" : location.search}`;
  const isGiven = "draftGiven" in form.dataset;
  const draft = new Draft(form);
  // Chromium can lose a history entry's state in a reload, so the tab also records which draft it shows.
  const shownKey = `shown ${latestKey}`;
  const isReload = performance.getEntriesByType("navigation")[0]?.type === "reload";
  const restoredId = history.state?.draft || (isReload && sessionStorage[shownKey]) || (!isGiven && sessionStorage[latestKey]) || "";
  sessionStorage[shownKey] = restoredId;

  function save() {
    sessionStorage[shownKey] = draft.id;
    if (history.state?.draft !== draft.id) history.replaceState({ draft: draft.id }, "");
    draft.save();
  }

  function saveAsLatest() {
    if (isEditor || !isGiven) sessionStorage[latestKey] = draft.id;
    save();
  }

  function discard() {
    delete sessionStorage[versionKey(restoredId)];
    draft.discard();
  }

  form.addEventListener("input", (event) => {
    if (!isEdit(form, event)) return;
    // A search has one field for each kind of filter, and they share their text.
    const { type, name, value } = event.target;
    if (type === "search") for (const twin of keptFields(form)) if (twin !== event.target && twin.name === name) twin.value = value;
    saveAsLatest();
  });
  form.addEventListener("submission", saveAsLatest);
  // Running a script can remove it from the URL. A submitted search is in the URL.
  if (isEditor) form.addEventListener("submit", () => history.state?.draft || save());
  else form.addEventListener(form.getAttribute("method") === "post" ? "done" : "submit", discard);
  form.addEventListener("click", ({ target }) => {
    const control = target.closest("[data-discard]");
    if (control) discard();
    if (control?.matches("button")) location.reload();
  });

  const saved = await readDraft(restoredId);
  if (!saved || draft.version) return;
  history.replaceState({ ...history.state, draft: restoredId }, "");
  const isStale = saved.values.version !== form.elements.version?.value;
  fillIn(form, saved);
  if (!isEditor && !isGiven) form.prepend(restoredNote(isStale));
}

// A page has one open dialog, so the tab records only that dialog's id and draft.
async function keepDialogs() {
  const openKey = `dialog of ${location.pathname}${location.search}`;
  for (const form of all("dialog form")) {
    const dialog = form.closest("dialog");
    const draft = new Draft(form);
    const save = () => {
      sessionStorage[openKey] = JSON.stringify([dialog.id, draft.id]);
      draft.save();
    };
    const discard = () => {
      delete sessionStorage[openKey];
      form.querySelector("[data-restored]")?.remove();
      draft.discard();
    };
    form.addEventListener("input", (event) => isEdit(form, event) && save());
    form.addEventListener("submission", () => dialog.open && sessionStorage[openKey] && save());
    form.addEventListener("done", discard);
    form.addEventListener("click", ({ target }) => target.closest("[data-discard]") && dialog.close());
    dialog.addEventListener("close", () => dialog.open || discard());
  }

  const [dialogId, draftId] = JSON.parse(sessionStorage[openKey] ?? "[]");
  const dialog = dialogId && document.getElementById(dialogId);
  const saved = dialog && (await readDraft(draftId));
  if (!saved || document.querySelector("dialog[open]")) return;
  openDialog(dialog, saved.opened, (form) => {
    fillIn(form, saved);
    form.querySelector("h2").after(restoredNote(false));
  });
}

document.addEventListener("DOMContentLoaded", () => {
  const form = document.querySelector("form[data-draft]");
  if (form) keepForm(form);
  keepDialogs();
});
