// The fragment of the URL names a page and all of its parameters: #/locks?prefix=exports/

/** Returns the link to a page. Empty parameters are omitted. */
export function href(page, params = {}) {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value));
  return `#/${page}${query.size ? "?" : ""}${query.toString().replaceAll("%2F", "/")}`;
}

/** Returns the page and the parameters in the address bar. */
export function currentRoute() {
  const [, page, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  return { page, params: Object.fromEntries(new URLSearchParams(query)) };
}
