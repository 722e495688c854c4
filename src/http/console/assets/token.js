// Keeps this tab's token, in session storage only. Each call sends the token in a header. If the node rejects it, calls
// wait here for a new one. This module does not use the DOM.

const NAME = "causeway-token";

/** Empty if there is no token. */
let token = stored();
/** The promise that calls wait for while a new token is needed; otherwise null. */
let wanted = null;
let listeners = [];

function stored() {
  try {
    return sessionStorage.getItem(NAME) ?? "";
  } catch {
    // If storage is disabled, the token lasts until the page is reloaded.
    return "";
  }
}

function set(to) {
  token = to;
  try {
    if (to) sessionStorage.setItem(NAME, to);
    else sessionStorage.removeItem(NAME);
  } catch {
    // As above.
  }
}

export const isPresent = () => token !== "";
export const isWanted = () => wanted !== null;

/** Registers `listener(isWanted, hadToken)`. It runs when a token becomes necessary, and when the user has entered one. */
export function listen(listener) {
  listeners.push(listener);
}

function notify(hadToken) {
  for (const listener of listeners) listener(isWanted(), hadToken);
}

/** Returns the token to send, which may be empty. Waits while a new token is needed. */
export async function ready() {
  await wanted?.promise;
  return token;
}

/** Returns the header that carries a token. */
export const header = (sent) => (sent ? { Authorization: `Bearer ${sent}` } : {});

/** Records that the node rejected the token `sent`, which may be empty. */
export function refused(sent) {
  // The user may have entered a new token in the meantime.
  if (wanted || sent !== token) return;
  wanted = Promise.withResolvers();
  set("");
  notify(sent !== "");
}

/** Stores a valid token and resumes the waiting calls. */
export function use(given) {
  const waiting = wanted;
  wanted = null;
  set(given);
  waiting?.resolve();
  notify(false);
}

/** Forgets the token, and reloads the page to clear all data that it shows. */
export function forget() {
  set("");
  location.reload();
}
