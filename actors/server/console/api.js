// The JSON form of the public API. 64-bit integers arrive as strings, and durations as strings such
// as "1.5s".

import { apiKey, setAPIKey } from "./key.js";

const timeoutMillis = 8000;
// The Date header has a resolution of one second, so a smaller difference between the clocks is not
// measurable.
const minSkewMillis = 3000;

let skewMillis = 0;

/** The name of a lock or session that the user may not see. */
export const redacted = "(redacted)";

/** Returns the server's wall-clock time in milliseconds, even if the browser's clock is wrong. */
export const serverNow = () => Date.now() + skewMillis;

/**
 * A failed call. Its code is a Connect error code, or "unreachable" if no lkactor server responded.
 */
class APIError extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

async function send(path, options) {
  let response;
  let body;
  try {
    response = await fetch(path, { ...options, signal: AbortSignal.timeout(timeoutMillis) });
    const text = await response.text();
    body = JSON.parse(text || "{}");
  } catch {
    throw new APIError("unreachable", response ? `HTTP status ${response.status}` : "no response");
  }
  if (!response.ok) throw new APIError(body.code ?? "unreachable", body.message ?? `HTTP status ${response.status}`);
  const skew = Date.parse(response.headers.get("Date")) - Date.now();
  skewMillis = Math.abs(skew) >= minSkewMillis ? skew : 0;
  return body;
}

function callService(service, method, request = {}, key = apiKey()) {
  const headers = { "Content-Type": "application/json" };
  if (key !== null) headers.Authorization = `Bearer ${key}`; // without it, a client certificate counts
  return send(`lkactor.v1.${service}/${method}`, { method: "POST", headers, body: JSON.stringify(request) });
}

/** Calls a method of LockService and returns its response. It throws an APIError. */
export const call = (method, request) => callService("LockService", method, request);

/** Like call, for AdminService. */
export const callAdmin = (method, request) => callService("AdminService", method, request);

/** Returns a rejection handler that turns an error with one of the given codes into null. */
export function ignore(...codes) {
  return (error) => {
    if (!codes.includes(error.code)) throw error;
    return null;
  };
}

/** Checks an API key with the server, and uses it for all later calls. */
export async function login(key) {
  if (/[^ -~]/.test(key)) throw new APIError("unauthenticated", "invalid API key"); // not valid in a header
  await callService("LockService", "GetUser", {}, key);
  setAPIKey(key);
}

/** Forgets the API key. */
export const logout = () => setAPIKey(null);

/** Reports whether a user is an admin of a lock or, if lock is empty, of the cluster. */
export const isAdmin = (user, lock) =>
  Object.entries(user.roles).some(([prefix, role]) => role === "admin" && lock.startsWith(prefix));

/** Reports whether a user has a role on the empty prefix. */
export const seesCluster = (user) => Object.hasOwn(user.roles, "");
