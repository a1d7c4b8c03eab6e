// The application behind the tests of feature combinations, on the HTTP/1 and HTTP/2 servers of Node.js.
// The argument is JSON: {key, cert, log, servers: [{role, port, http2, tls, workers, serviceMs}]}. With `log`, each
// request is recorded. `port` may be the path of a Unix socket.
import { createHash } from "node:crypto";
import { appendFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";

const { key, cert, log, servers } = JSON.parse(process.argv[2]);
const CACHING = { express: "public, max-age=0", private: "private, max-age=60", unmarked: undefined };

function send(response, status, body, headers = {}) {
  const all = { "content-type": "text/plain", "content-length": body.length, ...headers };
  response.writeHead(status, Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined)));
  response.end(body);
}

function content(size, seed) {
  return createHash("shake128", { outputLength: size / 2 }).update(seed).digest("hex");
}

const pages = {
  "": (request, response) => send(response, 200, "home"), // for a node that confirms an outage
  file(request, response, body, size, seed, framing, lifetime) {
    const headers = { "cache-control": `public, max-age=${lifetime}`, etag: `"${size}"` };
    if (framing === "chunked" || request.headers["if-none-match"] === headers.etag) {
      headers["content-length"] = undefined;
    }
    if (request.headers["if-none-match"] === headers.etag) return send(response, 304, "", headers);
    send(response, 200, content(size, seed), headers);
  },
  // Like a static file server behind a login. The first user's file is the newer one.
  account(request, response, body, caching) {
    const user = request.headers["x-user"] ?? /app=(\w+)/.exec(request.headers.cookie)?.[1];
    if (!user) return send(response, 401, "sign in");
    const modified = new Date(user === "user1" ? "2020-02-02" : "2020-01-01");
    const headers = { "cache-control": CACHING[caching], "last-modified": modified.toUTCString() };
    if (new Date(request.headers["if-modified-since"]) >= modified) {
      return send(response, 304, "", { ...headers, "content-length": undefined });
    }
    send(response, 200, `private to ${user}`, headers);
  },
  upload: (request, response, body) => send(response, 200, createHash("sha256").update(body).digest("hex")),
  error: (request, response) => send(response, 500, "failed"),
  reset: (request, response) => response.destroy(new Error("reset")),
  truncated(request, response, body, size, seed, framing) {
    const length = framing === "chunked" ? {} : { "content-length": size };
    response.writeHead(200, { "content-type": "text/plain", "cache-control": "public, max-age=60", ...length });
    response.write(content(size, seed).slice(0, size / 2), () => response.destroy(new Error("truncated")));
  },
};

function respond(role, request, response, body) {
  if (role === "auth") {
    const user = /^Bearer ticket-of-(user\d)/.exec(request.headers.authorization)?.[1];
    return send(response, user ? 200 : 401, "", { "x-user": user });
  }
  if (role === "errors") return send(response, Number(request.headers["x-code"]), "error page");
  if (role === "collector" || role === "mirror") return send(response, 200, "");
  const [page, ...parameters] = request.url.split("?")[0].replace(/^\/(v2\/)?/, "").split("/");
  response.setHeader("x-role", role);
  response.setHeader("x-edits", Object.keys(request.headers).filter((name) => /^x.edit/.test(name)).sort().join());
  pages[page](request, response, body, ...parameters);
}

// Like a server with a fixed number of workers. The times of `serviceMs` apply in turn, for 20 seconds each.
function capacity(workers, serviceMs) {
  if (!workers) return (serve) => serve();
  const freeAt = Array(workers).fill(0);
  return (serve) => {
    const now = performance.now(), next = freeAt.indexOf(Math.min(...freeAt));
    freeAt[next] = Math.max(freeAt[next], now) + serviceMs[Math.floor(now / 20000) % serviceMs.length];
    setTimeout(serve, freeAt[next] - now);
  };
}

await Promise.all(servers.map(({ role, port, workers, serviceMs, ...kind }) => new Promise((listening) => {
  const queue = capacity(workers, serviceMs);
  const create = kind.http2 ? http2[kind.tls ? "createSecureServer" : "createServer"]
    : (kind.tls ? https : http).createServer;
  const server = create({ key, cert, maxSessionMemory: 1000 }, (request, response) => {
    const parts = [];
    request.on("error", () => {}).on("data", (part) => parts.push(part)).on("end", () => {
      const body = Buffer.concat(parts);
      const text = [request.url, ...request.rawHeaders, role === "collector" ? body.toString("latin1") : ""];
      if (log) appendFileSync(`${log}/${role}.log`, `${JSON.stringify(text)}\n`);
      queue(() => request.aborted || respond(role, request, response, body));
    });
  });
  server.keepAliveTimeout = 0;
  server.listen(typeof port === "string" ? { path: port } : { port, host: "127.0.0.1" }, listening);
})));
console.log("ready");
process.stdin.on("end", () => process.exit()).resume();
