// Converts the API's values to text for people.

import { serverNow } from "./api.js";

// Control, format and blank characters, and the spaces that HTML collapses.
const invisible = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}\u2800]|(?<!\S)\s|\s$/gu;

/**
 * Escapes invisible and bidirectional control characters, which could make one name look like
 * another.
 */
export const printable = (text) =>
  text.replace(invisible, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);

/** Quotes a word for a POSIX shell, unless it needs no quotes. */
export const shellQuote = (word) => (/^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Converts an API duration string or a number to seconds. */
export const seconds = (value) => parseFloat(value ?? 0);

/** Returns the seconds elapsed since an API timestamp. */
export const secondsSince = (time) => Math.max(0, serverNow() - Date.parse(time)) / 1000;

const units = [
  ["d", 86400],
  ["h", 3600],
  ["m", 60],
  ["s", 1],
];

/** Formats a duration with at most two units: "250ms", "4m 5s", "2h". */
export function duration(value) {
  const total = seconds(value);
  if (total < 0.0005) return total > 0 ? "<1ms" : "0s";
  if (total < 0.9995) return `${Math.round(total * 1000)}ms`;

  let rest = Math.round(total);
  const largest = units.findIndex(([, size]) => rest >= size);
  const parts = [];
  for (const [unit, size] of units.slice(largest, largest + 2)) {
    const n = Math.floor(rest / size);
    if (n > 0) parts.push(n + unit);
    rest %= size;
  }
  return parts.join(" ");
}

/** Formats elapsed seconds as "5s ago". */
export const ago = (value) => (seconds(value) < 1 ? "just now" : `${duration(value)} ago`);

/** The browser's time zone, such as "Europe/Berlin". All times of day are in this zone. */
export const { timeZone } = Intl.DateTimeFormat().resolvedOptions();

const twoDigits = (...numbers) => numbers.map((n) => String(n).padStart(2, "0"));

const day = (date) => twoDigits(date.getFullYear(), date.getMonth() + 1, date.getDate()).join("-");

/** Formats an API timestamp as the value of an input of the type "datetime-local". */
export function inputTime(value) {
  const time = new Date(value);
  return `${day(time)}T${twoDigits(time.getHours(), time.getMinutes()).join(":")}`;
}

/**
 * Formats an API timestamp or a time in milliseconds as "14:05:09", or as "2026-03-01 14:05:09" if
 * it is not today.
 */
export function timeOfDay(value) {
  const time = new Date(value);
  const clock = twoDigits(time.getHours(), time.getMinutes(), time.getSeconds()).join(":");
  return day(time) === day(new Date(serverNow())) ? clock : `${day(time)} ${clock}`;
}

/** Replaces the UTC timestamps in a sentence from the server with times of day. */
export const withLocalTimes = (text) => text.replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, (time) => timeOfDay(time));

/** Returns the time of day at which a duration in the current page's data began. */
export const timeBefore = ({ loadedAt }, value) => timeOfDay(loadedAt - 1000 * seconds(value));

/** Marks a time of day as an upper bound if the server may have missed an outage since then. */
export const orEarlier = (time, mayBeOlder) => (mayBeOlder ? `${time} or earlier` : time);

/** Returns the time of day at which a holder got its lease, or a waiter began to wait. */
export const startTime = (app, { since, heldFor, waitedFor, mayBeOlder }) =>
  orEarlier(since ? timeOfDay(since) : timeBefore(app, heldFor ?? waitedFor), mayBeOlder);

/** Returns for how long a holder has had its lease, or a waiter has waited. */
export const elapsed = ({ heldFor, waitedFor, mayBeOlder }) =>
  (mayBeOlder ? "≥ " : "") + duration(heldFor ?? waitedFor);

/** Formats a number with thousands separators and at most one decimal. */
export const number = (n) => n.toLocaleString("en-US", { maximumFractionDigits: 1 });

/** Formats a count with its noun: "1 lock", "2 locks". */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Converts an enum value such as "CAUSE_SESSION_EXPIRED" to "session expired". */
export function enumText(value) {
  const [, ...words] = value.toLowerCase().split("_");
  return words.join(" ");
}

/** Converts a fraction to a CSS percentage. */
export const percent = (fraction) => `${(100 * fraction).toFixed(2)}%`;
