// The page of the certificates: their list with the state of each renewal, and the ACME orders that have problems.
import { call, query } from "./api.js";
import { h, table } from "./dom.js";
import { count, note } from "./figures.js";
import { acmeState, idOf, objectLink } from "./kinds.js";
import { fillList, listLink } from "./objects.js";
import { fill } from "./sections.js";

const ROUTES_READ = 200;
const ORDERS_SHOWN = 25;

/** @param {string} namespace */
async function troubledOrders(namespace) {
  /** @type {{items: any[], total: number}} */
  const { items, total } = await call("GET", query("v1/routes", { namespace, troubled: true, sort: "-modified", limit: ROUTES_READ }));
  const routes = items.filter(({ status: { acme } }) => acme && (acme.state !== "Issued" || acme.message));
  const isPartial = total > items.length || routes.length > ORDERS_SHOWN;
  return [
    routes.length > 0 && table(["Route", "Host", "Order", "Reason"], routes.slice(0, ORDERS_SHOWN).map((route) => [
      objectLink(route.kind, idOf(route)), route.spec.host || route.status.host, acmeState(route.status.acme), route.status.acme.message || ""])),
    isPartial ? h("p", {}, "Only the most recently changed routes were checked. See ",
      listLink({ kind: "routes", troubled: 1 }, `all ${count(total)} routes with problems`), ".")
      : !routes.length && note("No order has failed or is blocked."),
  ];
}

/** @type {import("./page_nodes.js").Page} */
export const certificatesPage = ({ namespace }) => ({
  scans: Promise.all([fillList(), fill("orders", () => troubledOrders(namespace))]),
});
