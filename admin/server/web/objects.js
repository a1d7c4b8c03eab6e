// Lists of objects. The node filters, sorts and counts, so the browser holds only one page.
import { call, query, user } from "./api.js";
import { at, h, list, show, table } from "./dom.js";
import { count, note } from "./figures.js";
import { idOf, kinds, objectLink, portUrl, time } from "./kinds.js";
import { link, place } from "./place.js";
import { interpret } from "./search.js";
import { fill } from "./sections.js";

const PAGE = 25;
const TYPING_MS = 250;
const form = /** @type {HTMLFormElement} */ (at("search"));

/**
 * The sort key of a column. A "-" makes descending order the first choice.
 * @type {Record<string, string>}
 */
const SORT_KEYS = {
  Name: "name", Serves: "host", Names: "host", To: "backend", Port: "port", Endpoints: "ready", Routes: "-routes",
  Expires: "expires", State: "-troubled", Modified: "-modified",
};

/** @type {Record<string, any>} */
const KINDS = kinds;

/**
 * The title of a kind as it follows a number.
 * @type {(title: string, number?: number) => string}
 */
function inSentence(title, number = 0) {
  const plural = title.replace(/^(?!TCP|UDP)./, (first) => first.toLowerCase());
  return number === 1 ? plural.replace(/ies$/, "y").replace(/(?<=ss)es$|(?<!setting)s$/, "") : plural;
}

/** @type {(state: object, text: unknown) => Node} */
export const listLink = (state, text) => h("a", { href: link({ namespace: place().namespace, ...state }) }, text);

/** @type {(title: string, now: any) => unknown} */
function column(title, now) {
  const first = SORT_KEYS[title];
  if (!first) return title;
  const current = now.sort || "name";
  const key = first.replace("-", "");
  if (current.replace("-", "") !== key) return { title, href: link({ ...now, after: "", sort: first }) };
  const ascending = current === key;
  return { title, order: ascending ? "ascending" : "descending", href: link({ ...now, after: "", sort: ascending ? `-${key}` : key }) };
}

async function objectList() {
  /** @type {any} */
  const now = place();
  const { kind, search = "", troubled, backend, after, sort = "name" } = now;
  const { title, columns, namespaced } = KINDS[kind];
  const namespace = namespaced && now.namespace;
  const meaning = await interpret(search, namespace || "");
  /** @param {object} filter */
  const load = (filter) => call("GET", query(`v1/${kind}`, { namespace, troubled, backend, sort, limit: PAGE, continue: after, ...filter }));
  let page = await load({ search: meaning.text });
  if (!page.total && !backend && meaning.backends.length) page = await load({ backend: meaning.backends.join(",") });
  /** @type {{items: any[], offset: number, total: number}} */
  const { items, offset = 0, total = items.length } = page;
  const what = inSentence(title);
  const cells = { ...columns, Modified: (/** @type {any} */ item) => time(item.metadata.modified) };
  const rows = items.map((item) => [
    h("a", { href: link({ ...now, open: idOf(item) }) }, idOf(item)), ...Object.values(cells).map((cell) => cell(item)),
  ]);
  return [
    meaning.lines.length ? h("div", { class: "findings" }, list(meaning.lines)) : null,
    backend && h("p", {}, `Only ${what} that use Backend ${backend}. `, h("a", { href: link({ ...now, backend: "", after: "" }) }, "Show all")),
    rows.length ? table(["Name", ...Object.keys(cells)].map((name) => column(name, now)), rows)
      : note(search || troubled || backend || namespace || after ? `No matching ${what}.` : `There are no ${what}.`),
    h("p", { class: "line" },
      rows.length ? h("span", { class: "faint" }, `${count(offset + 1)}\u2013${count(offset + rows.length)} of ${count(total)}`) : null,
      after ? h("a", { id: "first-page", href: link({ ...now, after: "" }) }, "First page") : null,
      page.continue ? h("a", { id: "next-page", href: link({ ...now, after: page.continue }) }, "Next page") : null),
  ];
}

/** Shows the list that the URL describes. */
export function fillList() {
  const { search = "", troubled } = place();
  if (document.activeElement !== form.search) form.search.value = search;
  form.troubled.checked = Boolean(troubled);
  return fill("objects", objectList);
}

let typing = 0;
form.addEventListener("input", () => {
  const { page } = place();
  clearTimeout(typing);
  typing = setTimeout(() => page === place().page
    && location.replace(link({ ...place(), after: "", search: form.search.value.trim(), troubled: form.troubled.checked && 1 })), TYPING_MS);
});
form.addEventListener("submit", (event) => event.preventDefault());

/** @param {{namespaces: string[]}} totals */
function suggestNamespaces({ namespaces }) {
  show(at("namespaces"), [...namespaces].sort().map((value) => h("option", { value })));
}

document.querySelectorAll("[list=namespaces]").forEach((input) => input.addEventListener("focus",
  () => call("GET", "v1/totals").then(suggestNamespaces, () => null)));

/** @param {string} id The id of a Backend, which need not exist. */
export async function routesOf(id) {
  const pages = await Promise.all(["routes", "tcproutes", "udproutes"].map(async (kind) =>
    ({ kind, ...await call("GET", query(`v1/${kind}`, { backend: id, sort: "name", limit: PAGE })) })));
  const rows = pages.flatMap(({ kind, items }) => items.map((/** @type {any} */ route) => [
    objectLink(route.kind, idOf(route), `${route.kind} ${idOf(route)}`),
    kind === "routes" ? KINDS.routes.columns.Serves(route) : portUrl(route),
    KINDS[kind].columns.State(route),
  ]));
  return [
    rows.length ? table(["Route", "Serves", "State"], rows) : note(`No route${user.namespace ? " of this namespace" : ""} uses this Backend.`),
    ...pages.filter(({ total }) => total > PAGE).map(({ kind, total }) =>
      h("p", {}, h("a", { href: link({ kind, backend: id }) }, `All ${count(total)} ${inSentence(KINDS[kind].title)}`))),
  ];
}
