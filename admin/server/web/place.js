// The state of the dashboard. All of it is in the URL after the "#", so that a view can be reloaded and shared.
import { user } from "./api.js";

/**
 * The pages, each with the kinds that it lists. The first kind is the default.
 * @type {Record<string, {title: string, kinds: string[]}>}
 */
export const PAGES = {
  overview: { title: "Overview", kinds: [] },
  routes: { title: "Routes", kinds: ["routes", "tcproutes", "udproutes", "policies", "addresslists"] },
  backends: { title: "Backends", kinds: ["backends"] },
  certificates: { title: "Certificates", kinds: ["certificates"] },
  nodes: { title: "Nodes", kinds: ["virtualaddresses", "dnszones", "shards", "listeners", "namespaces", "settings"] },
  changes: { title: "Changes", kinds: [] },
};

// Without a page and a kind, these parameters refer to Routes.
const LIST_PARAMETERS = ["open", "search", "troubled", "backend", "sort", "after"];

/**
 * A kind implies its page.
 * @param {Record<string, any>} state
 */
export const link = (state) => `#${new URLSearchParams(Object.entries(state).filter(([name, value]) => value && !(name === "page" && state.kind)))}`;

/**
 * `page`, `kind` and `namespace` are always set, though the last two may be empty. A namespace token has no namespace filter.
 * @returns {Record<string, string>}
 */
export function place() {
  /** @type {Record<string, string>} */
  const now = {};
  new URLSearchParams(location.hash.slice(1)).forEach((value, name) => { now[name] = value; });
  const names = Object.keys(PAGES);
  const page = names.find((name) => PAGES[name].kinds.includes(now.kind)) || names.find((name) => name === now.page)
    || (LIST_PARAMETERS.some((name) => now[name]) ? "routes" : "overview");
  const { kinds } = PAGES[page];
  const kind = kinds.includes(now.kind) ? now.kind : kinds[0] || "";
  return { ...now, page, kind, open: kind && now.open, namespace: (!user.namespace && now.namespace) || "" };
}
