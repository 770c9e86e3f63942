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

// Without a key, a client certificate counts.
const authorization = (key) => (key === null ? {} : { Authorization: `Bearer ${key}` });

function callService(service, method, request = {}, key = apiKey()) {
  const headers = { "Content-Type": "application/json", ...authorization(key) };
  return send(`lkactor.v1.${service}/${method}`, { method: "POST", headers, body: JSON.stringify(request) });
}

/** Calls a method of LockService and returns its response. It throws an APIError. */
export const call = (method, request) => callService("LockService", method, request);

/** Like call, for AdminService. */
export const callAdmin = (method, request) => callService("AdminService", method, request);

// In a stream, each message follows a byte of flags and its length in four bytes.
const frameHeaderBytes = 5;
const endOfStreamFlag = 2;

function frame(message) {
  const data = new TextEncoder().encode(JSON.stringify(message));
  const header = new DataView(new ArrayBuffer(frameHeaderBytes));
  header.setUint32(1, data.length);
  return new Blob([header, data]);
}

async function* readFrames(body) {
  const reader = body.getReader();
  let buffered = new Blob();
  const take = async (length) => {
    while (buffered.size < length) {
      const { value, done } = await reader.read();
      if (done) throw new APIError("unreachable", "the response is incomplete");
      buffered = new Blob([buffered, value]);
    }
    const taken = buffered.slice(0, length);
    buffered = buffered.slice(length);
    return taken;
  };
  for (;;) {
    const header = new DataView(await (await take(frameHeaderBytes)).arrayBuffer());
    const data = await take(header.getUint32(1));
    yield { isEnd: Boolean(header.getUint8(0) & endOfStreamFlag), message: JSON.parse(await data.text()) };
  }
}

/**
 * Calls a streaming method of AdminService, and passes each response to receive until the stream
 * ends or signal aborts it. It throws an APIError.
 */
export async function streamAdmin(method, request, signal, receive) {
  const headers = { "Content-Type": "application/connect+json", ...authorization(apiKey()) };
  const options = { method: "POST", headers, body: frame(request), signal };
  try {
    const response = await fetch(`lkactor.v1.AdminService/${method}`, options);
    if (!response.ok) throw new APIError("unreachable", `HTTP status ${response.status}`);
    for await (const { isEnd, message } of readFrames(response.body)) {
      if (message.error) throw new APIError(message.error.code, message.error.message ?? "");
      if (isEnd) return;
      receive(message);
    }
  } catch (error) {
    throw error instanceof APIError ? error : new APIError("unreachable", "no response");
  }
}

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
