"""Faults that the search must find. Each replaces a text in one of the console's scripts, in the browser only."""

PLANTS = {
    "review-outlives-edit": ("console.js", "if (source && source.input === inputOf(source.form)) continue;", "continue;"),
    "new-id-for-each-click": ("console.js", "if (submissions.get(form)?.request !== request) ", ""),
    "refresh-changes-nothing": ("refresh.js", "patch(part, freshParts[index])", "null"),
    "draft-in-storage": ("drafts.js", "const text = this.#text();", "const text = (sessionStorage.text = this.#text());"),
}
