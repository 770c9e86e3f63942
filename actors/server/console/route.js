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
