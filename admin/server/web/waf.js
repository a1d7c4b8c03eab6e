// The requests of a route on which WAF rules match, collected from GET /v1/tail while the user watches.
import { call, query } from "./api.js";
import { at, h, mark, show, table } from "./dom.js";
import { count, note } from "./figures.js";

/** @typedef {{route: string, session: string, items: any[], seen: number, dropped: number, error: string}} Watch */

const POLL_MS = 1000;
const SHOWN = 20;
/** @type {Record<string, string>} */
const LEVELS = { passed: "good", detected: "warn", unchecked: "warn" };

/** @type {Watch | null} */
let watch = null;
let shownRoute = "";

const form = /** @type {HTMLFormElement} */ (at("waf-watch"));
const section = /** @type {HTMLElement} */ (at("waf-section"));

/** @param {any} item */
const cells = (item) => [new Date(item.time).toLocaleTimeString(), mark(LEVELS[item.waf] || "bad", item.waf),
  (item.wafRules || []).join(", ") || item.cause || "-", `${item.method} ${item.path}`, item.client, `${item.status}`];

/** @param {Watch} now */
function render({ items, seen, dropped, error }) {
  show(at("waf"), error && h("p", { class: "notice" }, `Could not watch: ${error}.`),
    items.length > 0 && table(["Time", "Result", "Rules", "Request", "Client", "Status"], items.map(cells)),
    note(`${items.length ? "" : "No rule has matched. "}Requests seen: ${count(seen)}${dropped ? `; missed: ${count(dropped)}` : ""}.`));
}

/** @type {(now: Watch, response: any) => void} */
function collect(now, response) {
  /** @type {any[]} */
  const items = response.items.filter((/** @type {any} */ item) => item.route === now.route && item.waf);
  now.session = response.session;
  now.seen += items.length;
  now.dropped += response.dropped || 0;
  now.items = [...items.filter((item) => item.wafRules || item.waf !== "passed").reverse(), ...now.items].slice(0, SHOWN);
}

/** @type {(now: Watch, host: string) => Promise<void>} */
async function poll(now, host) {
  if (watch !== now) return;
  await call("GET", query("v1/tail", { host, namespace: now.route.split("/")[0], session: now.session }))
    .then((response) => collect(now, response), (error) => { now.error = error.message; });
  if (watch !== now) return;
  render(now);
  if (now.error) stop();
  else setTimeout(() => poll(now, host), POLL_MS);
}

function stop() {
  watch = null;
  form.toggle.textContent = "Watch";
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  if (watch) {
    stop();
    return;
  }
  watch = { route: shownRoute, session: "", items: [], seen: 0, dropped: 0, error: "" };
  form.toggle.textContent = "Stop";
  poll(watch, form.hostname.value.trim().toLowerCase());
});

/**
 * Shows the section for a Route that has a WAF. Any other value hides it and ends the watch.
 * @param {any} route
 */
export function showWaf(route) {
  const id = route && (route.status?.effective ?? route.spec).waf ? `${route.metadata.namespace}/${route.metadata.name}` : "";
  section.hidden = !id;
  if (id === shownRoute) return;
  shownRoute = id;
  stop();
  form.hostname.value = id && !route.spec.host.includes("*") ? route.spec.host : "";
  show(at("waf"), note("Watch the host to see which rules match its requests."));
}
