// The page: each section is filled by a function that asks the API and returns nodes. All of them are
// asked again every few seconds while somebody looks; where one is, stands in the URL behind the '#'.
import { call, find, objectPath, query, token, user } from "./api.js";
import { endpoints, readableBackends, routeTree } from "./backends.js";
import { filterChain } from "./chain.js";
import { at, h, list, mark, show, table } from "./dom.js";
import { drainButton } from "./drain.js";
import { closeEditor, edit, hasUnsavedEdit, remove } from "./editor.js";
import { SPEC_ORDER } from "./fields.js";
import { cacheSize, count, FIGURE_TITLES, figureCells, hitShare, note } from "./figures.js";
import { loadGuards } from "./guards.js";
import { loadRevisions, recentChanges, revisionTable } from "./history.js";
import { date, idOf, kinds, link, mayWrite, objectLink, place, readableKinds, troubles } from "./kinds.js";
import { listLink, loadTroubled, objectList, routesOf, suggestNamespaces, totalTiles } from "./objects.js";
import { clearTraffic, loadTraffic, showTraffic, silentNodes, topRoutes } from "./traffic.js";
import { showWaf } from "./waf.js";

const POLL_MS = 5000;
const POLL_MAX_MS = 30000;
const TOP = 6;
const CHANGES_MARKED = 200;

// ---- nodes ----

function memberTroubles(member) {
  const off = member.clockOffsetMs / 1000;
  return [
    !member.drained && member.reason,
    member.diskReason && `read-only since ${date(member.diskSince)}: ${member.diskReason}`,
    member.clockFlagged && `its clock is ${Math.abs(off)} s ${off < 0 ? "behind" : "ahead"}`,
  ].filter(Boolean);
}

function memberState({ state, ready, drained }) {
  if (state !== "alive") return mark(state === "suspect" ? "warn" : "bad", state);
  if (drained) return mark("warn", "drained");
  return ready ? mark("good", "ready") : mark("bad", "not ready");
}

function lag({ state, inStep, self, lag: writes, lagMs }) {
  if (state !== "alive") return "-";
  if (inStep || self) return "in sync";
  return `${writes} writes behind${lagMs >= 1000 ? ` for ${Math.round(lagMs / 1000)} s` : ""}`;
}

const nodeDrain = ({ id, name, drained }) => drainButton({
  path: `v1/nodes/${id}`, name, drained, effect: "It finishes its current requests, and other nodes take new traffic.",
});

const cacheCell = (load) => (load?.cacheBytes === undefined ? "-"
  : [cacheSize(load), h("div", { class: "faint" }, `hits ${hitShare(load)}, evictions ${count(load.cacheEvictions)}`)]);

function summary({ node, members }) {
  const ready = members.filter((member) => member.state === "alive" && member.ready).length;
  document.title = `${node} - Skein`;
  return [mark(ready === members.length ? "good" : "warn", `${ready} of ${members.length} nodes ready`), ` as ${node} sees it`];
}

async function nodes({ node, members, reason }, traffic) {
  const [{ items: vips }, { items: shards }] = await Promise.all(
    ["virtualaddresses", "shards"].map((kind) => call("GET", `v1/${kind}?limit=1000`)));
  const loads = new Map(traffic.nodes.map((load) => [load.name, load]));
  const links = (items, text) => items.map((item) => h("div", {}, objectLink(item.kind, idOf(item), text(item))));
  members.sort((a, b) => a.name.localeCompare(b.name) || a.id.localeCompare(b.id));
  const columns = {
    Name: ({ name }) => name,
    Zone: ({ zone }) => zone ?? "-",
    State: (member) => [memberState(member), list(memberTroubles(member))],
    ...Object.fromEntries(FIGURE_TITLES.map((title, i) => [title, ({ name }) => figureCells(loads.get(name))[i]])),
    Connections: ({ name }) => `${loads.get(name)?.connections ?? "-"}`,
    Cache: ({ name }) => cacheCell(loads.get(name)),
    Shards: ({ name }) => links(shards.filter(({ status }) => status?.nodes?.includes(name)), idOf),
    "Virtual addresses": ({ name }) => links(vips.filter(({ status }) => status?.owner === name || status?.holders?.includes(name)), ({ spec }) => spec.address),
    Configuration: lag,
    Address: ({ address }) => address,
    Version: ({ version }) => version,
    "": nodeDrain,
  };
  if (!members.some(({ zone }) => zone)) delete columns.Zone;
  if (traffic.total?.cacheBytes === undefined) delete columns.Cache;
  if (!shards.length) delete columns.Shards;
  if (!vips.length) delete columns["Virtual addresses"];
  if (user.role !== "admin") delete columns[""];
  return [
    reason ? h("p", { class: "notice" }, `${node} is not ready: ${reason}.`) : "",
    table(Object.keys(columns), members.map((member) => Object.values(columns).map((cell) => cell(member)))),
  ];
}

// ---- what is wrong ----

// The troubled lists are in id order, so routes with mere warnings could push a failing route off the page.
async function failingRoutes({ routes }) {
  const worst = routes.filter(({ errors }) => errors).sort((a, b) => b.errors - a.errors).slice(0, TOP);
  const found = await Promise.all(worst.map(({ kind, name }) => find(objectPath(`${kind.toLowerCase()}s`, name))));
  return found.filter((route) => route?.status.problems);
}

async function attention(troubled, traffic, cluster) {
  const items = troubled.flatMap((found) => found.items);
  const more = troubled.filter((found) => found.total > found.items.length)
    .map(({ kind, title, total }) => listLink({ kind, troubled: 1 }, `All ${count(total)} ${title.toLowerCase()} with problems`));
  const byTitle = new Map();
  for (const item of [...await failingRoutes(traffic), ...items]) {
    const title = `${item.kind} ${idOf(item)}`;
    if (!byTitle.has(title)) byTitle.set(title, item);
  }
  return list([
    ...silentNodes(traffic).map(({ name, error }) => [mark("bad", `Node ${name}`), ` sent no traffic data: ${error}`]),
    ...(cluster?.members ?? []).flatMap((member) => memberTroubles(member)
      .map((text) => [mark("bad", `Node ${member.name}`), `: ${text}`])),
    ...[...byTitle].map(([title, item]) => [objectLink(item.kind, idOf(item), title), `: ${troubles(item).join("; ")}`]),
    ...more,
  ]) ?? (traffic.error ? h("p", { class: "notice" }, `Could not query the nodes: ${traffic.error.message}.`) : note("No problems found."));
}

// ---- objects ----

function objectHeading(now, object) {
  const { kind, open: id } = now;
  const { name, columns } = kinds[kind];
  return [
    h("div", { class: "line" }, h("a", { href: link({ ...now, open: "", from: "" }) }, "\u2190 Overview"), h("h2", {}, `${name} ${id}`),
      object && mayWrite(kind) ? [h("button", { id: "edit", onclick: () => edit(kind, id) }, "Edit"),
        h("button", { id: "delete", onclick: () => remove(kind, id) }, "Delete")] : null),
    object ? table(Object.keys(columns), [Object.values(columns).map((cell) => cell(object))])
      : h("p", { class: "notice" }, "This object does not exist."),
  ];
}

// The form and the kinds follow the URL, and the URL the form.
function follow() {
  const { namespace, kind, search = "", troubled, top } = place();
  const filter = at("namespace");
  filter.hidden = Boolean(user.namespace || place().open);
  if (document.activeElement !== filter.namespace) filter.namespace.value = namespace;
  const form = at("search");
  if (document.activeElement !== form.search) form.search.value = search;
  form.troubled.checked = Boolean(troubled);
  show(at("kinds"), ...readableKinds().map(([name, { title }]) => h("a", {
    id: `kind-${name}`, href: link({ namespace, top, kind: name, search, troubled }), "aria-current": name === kind ? "page" : false,
  }, title)));
}

let typing;
at("search").addEventListener("input", ({ currentTarget: form }) => {
  clearTimeout(typing);
  typing = setTimeout(() => {
    location.replace(link({ ...place(), after: "", search: form.search.value.trim(), troubled: form.troubled.checked && 1 }));
  }, 250);
});
at("search").addEventListener("submit", (event) => event.preventDefault());
function filterNamespace(event) {
  event.preventDefault();
  const now = place();
  const namespace = at("namespace").namespace.value.trim().toLowerCase();
  if (namespace === now.namespace) return;
  location.hash = link({ ...now, namespace, after: "", kind: kinds[now.kind].namespaced ? now.kind : "" });
}

at("namespace").addEventListener("submit", filterNamespace);
at("namespace").addEventListener("change", filterNamespace);
// Choosing a suggestion and clearing the field take effect immediately. Typing waits for Enter.
at("namespace").addEventListener("input", (event) => {
  if (!event.target.value || !event.inputType || event.inputType === "insertReplacementText") filterNamespace(event);
});
at("find").addEventListener("click", () => at("search").search.focus());

// ---- explain ----

at("explain").addEventListener("submit", async (event) => {
  event.preventDefault();
  const url = event.currentTarget.url.value.trim();
  await fill("explained", async () => {
    const told = await call("POST", "v1/explain", { url: url.includes("://") ? url : `http://${url}` });
    const ends = (told.backends ?? []).flatMap(({ backend, percent, endpoints: all, problem }) => [
      h("p", {}, `${percent} % to Backend ${backend}${problem ? `: ${problem}` : ""}`),
      list(all.map(({ address, state, message }) => `${address} ${state}${message ? `: ${message}` : ""}`)),
    ]);
    return [h("p", {}, h("strong", {}, told.result)), h("div", { class: "bad" }, list(told.problems ?? [])),
      list(told.steps ?? []), ...ends];
  });
});

// ---- the page ----

const turns = {};

// Only the last question counts. Old data stays when a node does not answer for a while.
async function fill(id, load, render = (nodes) => nodes) {
  const turn = (turns[id] = (turns[id] ?? 0) + 1);
  try {
    const loaded = await load();
    if (turn === turns[id]) show(at(id), render(loaded));
  } catch (error) {
    if (turn !== turns[id] || (error.status === 0 && turn > 1 && id !== "explained")) return;
    show(at(id), h("p", { class: "notice" }, `Could not load: ${error.message}.`));
  }
}

const required = (traffic) => (traffic.error ? Promise.reject(traffic.error) : traffic);

const fillCharts = (traffic, changes, filter) => fill("traffic",
  () => Promise.all([traffic.then(required), call("GET", query("v1/traffic/history", filter)), changes]),
  (loaded) => showTraffic(...loaded));

function fillTopRoutes() {
  const { namespace, top = "requests" } = place();
  return fill("busiest", () => loadTraffic({ namespace, sort: top, limit: TOP }).then(required), ({ routes }) => topRoutes(routes, top));
}

// A namespace token cannot read the Settings.
const loadSettings = async () => (user.namespace ? null : (await call("GET", "v1/settings")).items[0]?.spec ?? {});

// Resolves to the time that the object scans took, which excludes waiting for silent nodes.
async function overviewPage(cluster) {
  const began = performance.now();
  const { namespace } = place();
  const traffic = loadTraffic({ namespace, sort: "errors", limit: 200 });
  const changes = call("GET", query("v1/history", { namespace, byWrite: true, limit: CHANGES_MARKED })).then(({ items }) => items);
  const troubled = loadTroubled();
  const totals = call("GET", query("v1/totals", { namespace }));
  const [scanMs] = await Promise.all([
    Promise.allSettled([troubled, fill("objects", objectList)]).then(() => performance.now() - began),
    fill("totals", () => Promise.all([totals, troubled]), (loaded) => {
      suggestNamespaces(loaded[0]);
      return totalTiles(...loaded);
    }),
    fill("attention", async () => attention(await troubled, await traffic, cluster)),
    fillCharts(traffic, changes, { namespace }),
    fillTopRoutes(),
    fill("changes", async () => recentChanges((await changes).slice(0, TOP))),
    cluster && !namespace && fill("cluster", async () => nodes(cluster, await traffic)),
  ]);
  return scanMs;
}

// The object as JSON, with the core fields of its spec first.
function definition(object) {
  const order = SPEC_ORDER[object.kind] || [];
  const fields = Object.entries(object.spec || {}).sort(([a], [b]) => order.indexOf(a) - order.indexOf(b));
  return JSON.stringify({ ...object, spec: Object.fromEntries(fields) }, null, 2);
}

async function objectPage(now) {
  const { kind, open: id } = now;
  const object = Promise.resolve().then(() => find(objectPath(kind, id)));
  const revisions = loadRevisions(kind, id);
  const fills = [
    fill("object", async () => objectHeading(now, await object)),
    fill("history", async () => revisionTable(kind, id, await revisions)),
    fill("definition", () => object, (found) => found && h("pre", { tabindex: 0 }, definition(found))),
  ];
  if (["routes", "tcproutes", "udproutes"].includes(kind)) {
    const traffic = loadTraffic({ route: id, limit: 1 });
    const changes = object.then((route) => Promise.all([
      revisions, ...readableBackends(route).map((backend) => loadRevisions("backends", backend))]));
    fills.push(fillCharts(traffic, changes.then((lists) => lists.flat()), { route: id }),
      fill("chain", async () => await object && filterChain(await object, await loadSettings())),
      object.then((route) => place().open === id && showWaf(route), () => null),
      fill("targets", async () => await object && routeTree(await object)));
  } else if (kind === "backends") {
    fills.push(fill("targets", async () => await object && endpoints(await object, { from: now.from })),
      fill("users", () => routesOf(id)));
  }
  await Promise.all(fills);
}

let shownPage;

// Shows the sections of the page that the URL names. Returns whether the page has changed.
function switchPage() {
  const { namespace, kind, open, from } = place();
  const tags = open ? ["object", kind] : ["overview", user.namespace || namespace ? "" : "cluster"];
  for (const section of document.querySelectorAll("[data-pages]")) {
    section.hidden = !section.dataset.pages.split(" ").some((tag) => tags.includes(tag));
  }
  follow();
  const page = open ? `${kind}/${open}?${from}` : `?${namespace}`;
  if (page === shownPage) return false;
  shownPage = page;
  for (const id of ["object", "traffic", "chain", "targets", "users", "history", "definition", "totals", "attention", "busiest",
    "changes", "objects"]) {
    if (turns[id]) turns[id]++; // discards responses for the previous page
    show(at(id), "Loading ...");
  }
  clearTraffic();
  showWaf(null);
  window.scrollTo(0, 0);
  return true;
}

// Reloading drops everything that the previous token could see.
function useToken(value) {
  token.set(value);
  location.reload();
}

at("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken(event.currentTarget.token.value.trim());
});
at("sign-out").addEventListener("click", () => useToken(null));
at("sign-out").hidden = !token.get();

// The list is at the bottom of the overview, so a link to a filtered list has to scroll there.
function revealList() {
  const { open, backend } = place();
  if (!open && backend && window.scrollY === 0) at("objects-title").scrollIntoView();
}

function navigate({ oldURL }) {
  if (hasUnsavedEdit()) {
    history.pushState(null, "", oldURL);
    closeEditor().then((closed) => closed && history.back());
    return;
  }
  closeEditor();
  if (switchPage()) {
    refresh().then(revealList);
  } else if (!place().open) {
    fill("objects", objectList);
    if (new URLSearchParams(new URL(oldURL).hash.slice(1)).get("top") !== (place().top ?? null)) fillTopRoutes();
  }
}

let timer;
let lastScanMs = 0;

// A large cluster is polled less often. That takes two slow scans in a row, because one may be a stall of the browser.
async function refresh() {
  clearTimeout(timer);
  if (!at("sign-in").hidden) return; // a wrong token is tried once: the API counts them
  let scanMs = 0;
  try {
    Object.assign(user, (await call("GET", "v1")).user);
    const cluster = user.namespace ? null : await call("GET", "v1/cluster");
    show(at("summary"), cluster ? summary(cluster) : `Namespace ${user.namespace}`);
    show(at("user"), token.get() && `${user.name} (${user.role})`);
    const changed = switchPage();
    loadGuards();
    if (place().open) await objectPage(place());
    else scanMs = await overviewPage(cluster);
    if (changed) revealList();
  } catch (error) {
    const denied = error.status === 401 || error.status === 429;
    at("sign-in").hidden = !denied;
    show(at("sign-in-why"), `${token.get() ? error.message : "This node requires a token"}.`);
    show(at("summary"), denied ? "" : [mark("bad", error.status ? error.message : "no response"), ": the data is out of date"]);
  }
  clearTimeout(timer);
  const backoffMs = Math.min(20 * scanMs, 20 * lastScanMs, POLL_MAX_MS);
  lastScanMs = scanMs;
  if (!document.hidden) timer = setTimeout(refresh, Math.max(POLL_MS, backoffMs));
}

document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(timer) : refresh()));
document.addEventListener("refresh", refresh);
window.addEventListener("hashchange", navigate);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", refresh);
at("editor").addEventListener("close", refresh);
refresh();
