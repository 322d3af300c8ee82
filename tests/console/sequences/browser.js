// Runs in each page before the console's scripts. It delays or loses responses, moves the clock, and reports what the page shows.
"use strict";

window.probe = { pending: 0, nextResponse: "", release: null, afterResponse: null, isOffline: false, clockShiftMs: 0 };

{
  const realFetch = window.fetch.bind(window);
  const realNow = Date.now;
  const find = (selector, within = document) => [...within.querySelectorAll(selector)];
  const textOf = (element) => element?.innerText.trim() ?? "";
  Date.now = () => realNow() + probe.clockShiftMs;

  window.fetch = async (url, options = {}) => {
    const headers = options.headers ?? {};
    if (probe.isOffline && headers["x-refresh"]) throw new TypeError("offline");
    const isSubmission = Boolean(headers["x-submission"]) || `${url}`.endsWith("/sql/run");
    const fate = isSubmission ? probe.nextResponse : "";
    if (isSubmission) probe.nextResponse = "";
    probe.pending++;
    let response;
    try {
      response = await realFetch(url, options);
      const text = await response.clone().text();
      if (response.status === 500) await reportProblem(`HTTP 500 from ${url}`);
      if (headers["x-submission"] && response.headers.get("content-type") === "application/json") await reportChange(JSON.parse(text).message);
      if (fate === "twice") setTimeout(probe.afterResponse, 10);
    } finally {
      setTimeout(() => probe.pending--, 20);
    }
    if (fate === "lost") throw new TypeError("the response was lost");
    if (fate === "slow") {
      await new Promise((resolve) => (probe.release = resolve));
      probe.pending++;
      setTimeout(() => probe.pending--, 200);
    }
    return response;
  };

  // A refresh can remove the busy form before its response starts a navigation.
  addEventListener("beforeunload", () => probe.pending++);

  probe.isSettled = () => {
    const isBusy = document.querySelector("form[aria-busy], [data-running]:not([hidden])");
    return document.readyState === "complete" && !probe.pending && (Boolean(probe.release) || !isBusy);
  };

  // A review's own button comes first, as it does for a user.
  probe.buttonOf = (form) => {
    const scope = document.getElementById(form.dataset.streamTo) ?? form;
    const isUsable = (button) => button.type === "submit" && !button.disabled && button.checkVisibility();
    return find("[data-preview] button", scope).find(isUsable) ?? find("button", form).findLast(isUsable) ?? null;
  };

  probe.form = (selector) => {
    const form = document.querySelector(selector);
    const dialog = document.querySelector("dialog[open]");
    if (!form?.checkVisibility() || (dialog && !dialog.contains(form))) return null;
    const button = probe.buttonOf(form);
    const review = button?.closest("[data-preview]") ?? (form.elements.confirm ? form : null);
    const fields = find("input:not([type=hidden]), select, textarea", form).filter((field) => field.name !== "confirm");
    return {
      values: Object.fromEntries(fields.map((field) => [field.name, field.value])),
      hasButton: Boolean(button),
      review: review ? `${textOf(document.querySelector("h1"))}\n${textOf(review)}` : "",
      confirmation: textOf(review?.querySelector("label[for$=-confirm] code")),
    };
  };

  probe.sight = (forms, openers) => {
    const labelOf = (table) => table.ariaLabel ?? table.parentNode.ariaLabel;
    const rowsOf = (table) => [...table.tBodies[0].rows].map((row) => [...row.cells].map(textOf));
    const schema = document.querySelector("main section > pre")?.textContent ?? "";
    return {
      path: location.href.slice(new URL(document.documentElement.dataset.cluster, location).href.length),
      documentId: performance.timeOrigin,
      entry: navigation.currentEntry.key,
      canGoBack: navigation.canGoBack,
      canGoForward: navigation.canGoForward,
      isHeld: Boolean(probe.release),
      isOffline: probe.isOffline,
      isRefreshed: Boolean(document.querySelector("[data-refresh]")),
      isError: Boolean(document.querySelector("main > .card > .empty [href$='#alert']")),
      hasDialog: Boolean(document.querySelector("dialog[open]")),
      canDiscard: Boolean(document.querySelector("button[data-discard]")),
      saysOutdated: !document.getElementById("freshness").hidden,
      heading: textOf(document.querySelector("h1")),
      tables: Object.fromEntries(find("main table").map((table) => [labelOf(table), rowsOf(table)])),
      stats: Object.fromEntries(find(".stats > div").map((stat) => [...stat.children].map(textOf))),
      schemaFields: [...schema.matchAll(/"name": "([a-z])"/g)].map((match) => match[1]),
      catalog: find(".catalog summary strong").map(textOf),
      highlighted: document.querySelector(".editor > pre")?.textContent.slice(0, -1),
      forms: Object.fromEntries(Object.entries(forms).map(([name, selector]) => [name, probe.form(selector)])),
      openers: Object.keys(openers).filter((name) => document.querySelector(openers[name])),
      stored: JSON.stringify([{ ...sessionStorage }, { ...localStorage }, history.state, navigation.entries().map((entry) => entry.url)]),
    };
  };
}
