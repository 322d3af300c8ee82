// The SQL page. The editor is a transparent text area over a highlighted copy of its text, so editing stays the browser's own.
//
//   [data-query=SQL]  puts the query into the editor, and runs it with the display in `data-show`
//   [data-reruns]     a field that runs the query again when it changes
"use strict";

const HIGHLIGHTED_CHARACTERS_MAX = 20000;
const KEYWORDS = `all alter and as asc between by case cast changes create cross desc describe distinct drop else emit end except exists explain
  false filter final from full group having if ilike in inner insert intersect interval into is join key left like limit materialized not null
  offset on or order outer over partition primary print refresh replace right select set show source stream table then true union using values
  view when where window with`.split(/\s+/);
const TOKEN = /(--.*|\/\*[^]*?(?:\*\/|$)|'[^']*'?|"[^"]*"?|`[^`]*`?|[\p{L}\p{N}_.]+)/u;

function tokenClass(token) {
  if (token.startsWith("--") || token.startsWith("/*")) return "muted";
  if (token.startsWith("'")) return "j-string";
  if (/^\d/.test(token)) return "j-literal";
  return KEYWORDS.includes(token.toLowerCase()) ? "j-key" : "";
}

document.addEventListener("DOMContentLoaded", () => {
  const editor = document.querySelector("[data-editor]");
  const form = editor.form;
  const results = document.getElementById(form.dataset.streamTo);
  const backdrop = Object.assign(document.createElement("pre"), { ariaHidden: "true" });
  editor.before(backdrop);

  function highlight() {
    const tokens = editor.value.slice(0, HIGHLIGHTED_CHARACTERS_MAX).split(TOKEN);
    const spans = tokens.map((token) => Object.assign(document.createElement("span"), { className: tokenClass(token), textContent: token }));
    backdrop.replaceChildren(...spans, `${editor.value.slice(HIGHLIGHTED_CHARACTERS_MAX)}\n`);
    backdrop.scrollTop = editor.scrollTop;
  }

  // A text area hides its selection when it loses the focus.
  function labelRunButton() {
    form.querySelector("[data-run-label]").textContent = selectedText(editor) ? "Run selection" : "Run";
  }

  highlight();
  addEventListener("pageshow", highlight);
  editor.addEventListener("input", highlight);
  editor.addEventListener("input", labelRunButton);
  document.addEventListener("selectionchange", labelRunButton);
  editor.addEventListener("scroll", () => (backdrop.scrollTop = editor.scrollTop));

  document.addEventListener("change", ({ target }) => {
    if (target.matches("[data-reruns]") && !results.hidden) form.requestSubmit();
  });

  document.addEventListener("click", ({ target }) => {
    const button = target.closest("[data-query]");
    if (!button) return;
    // Unlike an assignment, this command lets the user undo the replacement.
    editor.focus();
    editor.select();
    document.execCommand("insertText", false, button.dataset.query);
    form.elements.show.value = button.dataset.show;
    form.requestSubmit();
  });
});
