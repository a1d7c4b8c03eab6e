// What a search text means besides part of a name: a pasted URL, or the address of an endpoint.
import { call, query, user } from "./api.js";
import { h } from "./dom.js";
import { objectLink } from "./kinds.js";
import { link, place } from "./place.js";

/**
 * @typedef {object} Meaning
 * @property {string} text What to look for in names and hosts.
 * @property {string[]} backends The Backends that have a matching endpoint.
 * @property {unknown[]} lines Findings to show above the list.
 */

/** @type {Record<string, string>} */
const PORT_KINDS = { tcp: "TcpRoute", udp: "UdpRoute" };
const ENDPOINTS_SHOWN = 10;

/** @type {{text: string, time: number, result: Promise<any>}} */
let explained = { text: "", time: 0, result: Promise.resolve(null) };

/** @param {string} text */
function parseUrl(text) {
  try {
    return new URL(text.includes("://") ? text : `http://${text}`);
  } catch {
    return null;
  }
}

/**
 * Tries the URL, and then without its port, which may be that of a load balancer.
 * @type {(text: string, url: URL | null) => Promise<any>}
 */
async function firstRoute(text, url) {
  const schemes = url && text.includes("://") ? [url.protocol] : ["http:", "https:"];
  const candidates = !url || ["tcp:", "udp:"].includes(url.protocol) ? [text] : [url.host, url.hostname]
    .flatMap((host) => schemes.map((scheme) => `${scheme}//${host}${url.pathname}${url.search}`));
  for (const candidate of new Set(candidates)) {
    const result = await call("POST", "v1/explain", { url: candidate })
      .catch((error) => (error.status >= 400 && error.status < 500 ? {} : Promise.reject(error)));
    if (result.route) return result;
  }
  return null;
}

/**
 * A namespace token is denied other URLs, and the audit log records each denial, so it asks once.
 * @type {typeof firstRoute}
 */
function explain(text, url) {
  if (explained.text !== text || (!user.namespace && Date.now() - explained.time > 2000)) {
    explained = { text, time: Date.now(), result: firstRoute(text, url) };
    explained.result.catch(() => { explained.text = ""; });
  }
  return explained.result;
}

/** @type {(address: string, namespace?: string) => Promise<{backends: string[], lines: unknown[]}>} */
async function findEndpoints(address, namespace) {
  /** @type {{items: any[], continue?: string}} */
  const response = await call("GET", query("v1/endpoints", { namespace, search: address, sort: "name", limit: ENDPOINTS_SHOWN }));
  const found = response.items.filter(({ spec, status }) =>
    [spec, ...(status.addresses || [])].some((one) => one.address.toLowerCase().includes(address.toLowerCase())));
  const backends = found.map(({ metadata, spec }) => `${metadata.namespace}/${spec.backend}`);
  /** @type {unknown[]} */
  const lines = found.map(({ spec }, i) => [`${spec.address} is an endpoint of `, h("a", {
    href: link({ namespace: place().namespace, kind: "backends", from: spec.address, open: backends[i] }),
  }, `Backend ${backends[i]}`)]);
  if (found.length && response.continue) lines.push(`Only the first ${ENDPOINTS_SHOWN} matching endpoints count. Type more of the address.`);
  return { backends: [...new Set(backends)], lines };
}

/** @type {(search: string, namespace?: string) => Promise<Meaning>} */
export async function interpret(search, namespace) {
  if (!/^[^/]*[.:]/.test(search)) return { text: search, backends: [], lines: [] };
  const url = search.startsWith("*") || search.startsWith("unix:/") ? null : parseUrl(search);
  const isUrl = search.includes("://") || Boolean(url && search.includes("/"));
  const [result, { backends, lines }] = await Promise.all([
    isUrl || (url && !user.namespace) ? explain(search, url) : null,
    findEndpoints(isUrl && url && url.host ? url.host : search, namespace),
  ]);
  if (result) {
    const kind = PORT_KINDS[result.scheme] || "Route";
    lines.unshift([objectLink(kind, result.route, `${kind} ${result.route}`), ` matches this URL: ${result.result}`]);
  } else if (isUrl && !lines.length) {
    lines.push(user.namespace ? `No route of namespace ${user.namespace} matches this URL.` : "No route matches this URL.");
  }
  const host = isUrl && url && url.hostname ? url.hostname : search;
  const matched = result && (PORT_KINDS[result.scheme] ? result.route : result.matchedHost);
  return { text: isUrl && matched ? matched : host, backends, lines };
}
