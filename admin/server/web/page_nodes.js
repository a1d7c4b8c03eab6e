// The page of the nodes: the members of the cluster, and the objects that belong to no namespace.
import { call, user } from "./api.js";
import { h, list, mark, table } from "./dom.js";
import { drainButton } from "./drain.js";
import { cacheSize, count, FIGURE_TITLES, figureCells, hitShare } from "./figures.js";
import { idOf, objectLink } from "./kinds.js";
import { fillList } from "./objects.js";
import { severityMark } from "./problems.js";
import { fill } from "./sections.js";
import { loadTraffic } from "./traffic.js";

/** @typedef {{node: string, members: any[], reason?: string}} Cluster A response of /v1/cluster. */
/**
 * Starts to fill a page. `scans` are the requests whose cost grows with the number of objects; they set the polling interval.
 * @typedef {(now: Record<string, string>, cluster: Cluster | null) => {scans?: Promise<unknown>, others?: unknown[]}} Page
 */

/** @param {Cluster} cluster */
export const readyCount = ({ members }) => members.filter(({ state, ready }) => state === "alive" && ready).length;

/** @param {any} member */
function memberState({ state, ready, drained }) {
  if (state !== "alive") return mark(state === "suspect" ? "warn" : "bad", state);
  if (drained) return mark("warn", "drained");
  return ready ? mark("good", "ready") : mark("bad", "not ready");
}

/** @param {any} member */
function lag({ state, inStep, self, lag: writes, lagMs }) {
  if (state !== "alive") return "-";
  if (inStep || self) return "in sync";
  return `${writes} writes behind${lagMs >= 1000 ? ` for ${Math.round(lagMs / 1000)} s` : ""}`;
}

/** @param {any} member */
const nodeDrain = ({ id, name, drained }) => drainButton({
  path: `v1/nodes/${id}`, name, drained, effect: "It finishes its current requests, and other nodes take new traffic.",
});

/** @param {string} text */
const detail = (text) => h("small", { class: "detail" }, text);

/** @type {(status: any, name: string) => string} */
const share = ({ nodes = [] }, name) => {
  const percent = nodes.find((/** @type {any} */ { node }) => node === name)?.share;
  return percent ? ` (${Math.round(percent)}%)` : "";
};

/** @param {any} load */
const cacheCell = (load = {}) => (load.cacheBytes === undefined ? "-"
  : [cacheSize(load), detail(`hits ${hitShare(load)}, evictions ${count(load.cacheEvictions)}`)]);

/** @param {Cluster} cluster */
async function memberTable({ node, members, reason }) {
  const [traffic, { items: vips }, { items: shards }, { items: problems }] = await Promise.all([
    loadTraffic({ limit: 1 }), call("GET", "v1/virtualaddresses?limit=1000"), call("GET", "v1/shards?limit=1000"),
    call("GET", "v1/problems?kind=Node")]);
  /** @type {Map<string, any>} */
  const loads = new Map(traffic.nodes.map((load) => [load.name, load]));
  /** @type {(items: any[], holds: (status: any) => unknown, text: (item: any) => string) => Node[]} */
  const links = (items, holds, text) => items.filter(({ status = {} }) => holds(status))
    .map((item) => h("div", {}, objectLink(item.kind, idOf(item), text(item))));
  members.sort((a, b) => a.name.localeCompare(b.name) || a.id.localeCompare(b.id));
  /** @type {Record<string, (member: any) => unknown>} */
  const columns = {
    Name: ({ name, address }) => [name, detail(address)],
    Zone: ({ zone = "-" }) => zone,
    State: (member) => [memberState(member), list(problems.filter((/** @type {any} */ { subject }) => subject.name === member.name)
      .map((/** @type {any} */ problem) => [severityMark(problem), ` ${problem.message}`]))],
    ...Object.fromEntries(FIGURE_TITLES.map((title, i) => [title, (/** @type {any} */ { name }) => figureCells(loads.get(name))[i]])),
    Connections: ({ name }) => `${{ connections: "-", ...loads.get(name) }.connections}`,
    Cache: ({ name }) => cacheCell(loads.get(name)),
    Shards: ({ name }) => links(shards, ({ nodes = [] }) => nodes.includes(name), idOf),
    Holds: ({ name }) => links(vips, (status) => status.owner === name || status.holders?.includes(name) || share(status, name),
      ({ spec, status }) => spec.address + share(status, name)),
    Configuration: lag,
    Version: ({ version }) => version,
    "": nodeDrain,
  };
  if (!members.some(({ zone }) => zone)) delete columns.Zone;
  if (!traffic.total || traffic.total.cacheBytes === undefined) delete columns.Cache;
  if (!shards.length) delete columns.Shards;
  if (!vips.length) delete columns.Holds;
  if (user.role !== "admin") delete columns[""];
  return [
    reason && h("p", { class: "notice" }, `${node} is not ready: ${reason}.`),
    table(Object.keys(columns), members.map((member) => Object.values(columns).map((cell) => cell(member)))),
  ];
}

/** @type {Page} */
export const nodesPage = (_, cluster) => ({ scans: fillList(), others: [cluster && fill("cluster", () => memberTable(cluster))] });
