// Lists of objects. The node filters, sorts and counts, so the browser holds only one page.
import { call, query, user } from "./api.js";
import { at, h, list, mark, show, table } from "./dom.js";
import { count, note } from "./figures.js";
import { date, idOf, kinds, link, objectLink, place, portUrl, readableKinds, troubles } from "./kinds.js";
import { interpret } from "./search.js";

/** @typedef {{objects: Record<string, number>, namespaces: string[]}} Totals */
/** @typedef {{kind: string, title: string, total: number, items: any[]}} Troubled */

const PAGE = 25;
const TROUBLED_SHOWN = 5;
const TILES = ["routes", "tcproutes", "udproutes", "backends", "certificates"];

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

/** @param {string} title */
const inSentence = (title) => title.replace(/^(?!TCP|UDP)./, (first) => first.toLowerCase());

const scrollToList = () => /** @type {Element} */ (at("objects-title")).scrollIntoView();

/** @type {(state: object, text: unknown) => Node} */
export const listLink = (state, text) => h("a", { href: link({ namespace: place().namespace, ...state }), onclick: scrollToList }, text);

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

export async function objectList() {
  /** @type {any} */
  const now = place();
  const { kind, search = "", troubled, backend, after, sort = "name" } = now;
  const { title, columns, namespaced } = KINDS[kind];
  const namespace = namespaced && now.namespace;
  const meaning = await interpret(search, now.namespace);
  /** @param {object} filter */
  const load = (filter) => call("GET", query(`v1/${kind}`, { namespace, troubled, backend, sort, limit: PAGE, continue: after, ...filter }));
  let page = await load({ search: meaning.text });
  if (!page.total && !backend && meaning.backends.length) page = await load({ backend: meaning.backends.join(",") });
  /** @type {{items: any[], offset: number, total: number}} */
  const { items, offset = 0, total = items.length } = page;
  const what = inSentence(title);
  const cells = { ...columns, Modified: (/** @type {any} */ item) => date(item.metadata.modified) };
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

/** @type {() => Promise<Troubled[]>} */
export const loadTroubled = () => Promise.all(readableKinds().map(async ([kind, { title }]) => {
  const filter = { namespace: place().namespace, troubled: true, sort: "name", limit: TROUBLED_SHOWN };
  const { items, total = items.length } = await call("GET", query(`v1/${kind}`, filter));
  return { kind, title, total, items };
}));

/** @type {(totals: Totals, troubled: Troubled[]) => Node[]} */
export function totalTiles({ objects }, troubled) {
  return troubled.filter(({ kind }) => TILES.includes(kind) && (kind !== "udproutes" || objects[kind])).map(({ kind, title, total }) => h("div", {},
    listLink({ kind }, [h("strong", {}, count(objects[kind])), " ", objects[kind] === 1 ? title.slice(0, -1) : title]),
    kind === "backends" ? h("small", { class: "faint" }, `${count(objects.endpoints)} endpoint${objects.endpoints === 1 ? "" : "s"}`) : null,
    total ? h("small", {}, listLink({ kind, troubled: 1 }, mark("bad", `${count(total)} with problems`))) : null));
}

/** @param {Totals} totals */
export function suggestNamespaces({ namespaces }) {
  show(at("namespaces"), [...namespaces].sort().map((value) => h("option", { value })));
}

/** @param {string} id The id of a Backend, which need not exist. */
export async function routesOf(id) {
  const pages = await Promise.all(["routes", "tcproutes", "udproutes"].map(async (kind) =>
    ({ kind, ...await call("GET", query(`v1/${kind}`, { backend: id, sort: "name", limit: PAGE })) })));
  const rows = pages.flatMap(({ kind, items }) => items.map((/** @type {any} */ route) => [
    objectLink(route.kind, idOf(route), `${route.kind} ${idOf(route)}`),
    kind === "routes" ? KINDS.routes.columns.Serves(route) : portUrl(route),
    list(troubles(route)) || mark("good", "admitted"),
  ]));
  return [
    rows.length ? table(["Route", "Serves", "State"], rows) : note(`No route${user.namespace ? " of this namespace" : ""} uses this Backend.`),
    ...pages.filter(({ total }) => total > PAGE).map(({ kind, total }) =>
      h("p", {}, h("a", { href: link({ kind, backend: id }) }, `All ${count(total)} ${inSentence(KINDS[kind].title)}`))),
  ];
}
