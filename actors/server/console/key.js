// The API key of the signed-in user. It is kept in sessionStorage, which belongs to one origin. A
// cookie would be sent to every port of the host, and localStorage would outlast the browser.
//
// Each tab has its own sessionStorage, so the tabs tell each other when the key changes. A tab
// that is unloaded or shows another site misses that message. So localStorage has the time of the
// last sign-out, and a stored key is valid only until that time changes.

// The path separates the consoles of several services behind one proxy.
const name = `lkactor key ${location.pathname}`;
const signOutName = `lkactor sign-out ${location.pathname}`;
const tabs = new BroadcastChannel(name);

let key = readStored();
let onChange;

function lastSignOut() {
  return localStorage.getItem(signOutName) ?? "never";
}

function recordSignOut() {
  try {
    localStorage.setItem(signOutName, Date.now());
  } catch {
    // See readStored.
  }
}

// A browser that blocks site data throws. The key then lasts until the page is reloaded.
function readStored() {
  try {
    if (sessionStorage.getItem(signOutName) !== lastSignOut()) sessionStorage.removeItem(name);
    return sessionStorage.getItem(name);
  } catch {
    return null;
  }
}

function remember(value) {
  key = value;
  try {
    if (key === null) {
      sessionStorage.removeItem(name);
    } else {
      sessionStorage.setItem(name, key);
      sessionStorage.setItem(signOutName, lastSignOut());
    }
  } catch {
    // See readStored.
  }
}

/** Returns the API key, or null if there is none. */
export const apiKey = () => key;

/** Sets the API key in all tabs. Null signs the user out. */
export function setAPIKey(value) {
  if (value === null) recordSignOut();
  remember(value);
  tabs.postMessage({ key });
  onChange?.();
}

/** Sets the function to call after any tab has changed the key. */
export function onAPIKeyChange(callback) {
  onChange = callback;
}

tabs.onmessage = ({ data }) => {
  if (data.wantsKey) {
    if (key !== null) tabs.postMessage({ key });
  } else if (data.key !== key) {
    remember(data.key);
    onChange?.();
  }
};
if (key === null) tabs.postMessage({ wantsKey: true });
