// The fragment of the URL names a page and all of its parameters: #/locks?prefix=exports/

/** Returns the link to a page. Empty parameters are omitted. */
export function href(page, params = {}) {
  const entries = Object.entries(params).filter(([, value]) => value);
  const query = new URLSearchParams(entries).toString().replaceAll("%2F", "/");
  return query ? `#/${page}?${query}` : `#/${page}`;
}

/** Returns the page and the parameters in the address bar. */
export function currentRoute() {
  const [, page, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  return { page, params: Object.fromEntries(new URLSearchParams(query)) };
}

/** The form of a parameter that must not be empty. */
export const required = /./s;

/** The form of an optional parameter that is a position or a revision. */
export const wholeNumber = /^\d{0,18}$/;

/** The form of an optional parameter that is a time in UTC, such as "2026-03-01T03:00:00Z". */
export const utcTime = /^(\d{4}(-\d\d){2}T\d\d(:\d\d){2}Z)?$/;

/** Returns the form of a parameter that chooses one of states, which are [text, value] pairs. */
export const oneOf = (states) => new RegExp(`^(${states.map(([, value]) => value).join("|")})$`);

/** Throws an error like those of the API unless each parameter has its form, a regular expression. */
export function checkParams(params, forms = {}) {
  for (const [key, form] of Object.entries(forms)) {
    const value = params[key] ?? "";
    if (form.test(value)) continue;
    const message = value ? `“${value}” is not a valid value for “${key}”.` : `The parameter “${key}” is missing.`;
    throw Object.assign(new Error(message), { code: "invalid_argument" });
  }
}
