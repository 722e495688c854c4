// Converts between the three forms of a key. All functions are pure.
//
//   stored, as in the API    db3/<U+001A>FFa<newline>    docs/redis/overview.md has the rules
//   name, as in Redis        the bytes ff 61 0a          in database 3
//   readable, as shown       db3/\xffa\n                 users type this form, too
//
// A name is a string with one character for each byte, as `atob` returns it.

/** The prefix of each database's keys. Database 0 has all other keys. */
export const DATABASES = Array.from({ length: 16 }, (_, number) => (number ? `db${number}/` : ""));

const MARKER = "\x1a";
const EMPTY = `${MARKER}empty`;
/** Matches one character in UTF-8, or else captures one byte. */
const CHARACTER = new RegExp([
  "[\\0-\\x7f]", "[\\xc2-\\xdf][\\x80-\\xbf]",
  "(?:\\xe0[\\xa0-\\xbf]|\\xed[\\x80-\\x9f]|[\\xe1-\\xec\\xee\\xef][\\x80-\\xbf])[\\x80-\\xbf]",
  "(?:\\xf0[\\x90-\\xbf]|\\xf4[\\x80-\\x8f]|[\\xf1-\\xf3][\\x80-\\xbf])[\\x80-\\xbf]{2}", "([^])",
].join("|"), "g");
/** Characters that would show as a box or not at all. Some scripts and emoji need the two joiners. */
const UNPRINTABLE = /(?![\u200c\u200d])[\p{C}\p{Zl}\p{Zp}]/u;
const ESCAPES = { "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" };

const [encoder, decoder] = [new TextEncoder(), new TextDecoder("utf-8", { ignoreBOM: true })];
export const bytesOf = (text) => Array.from(encoder.encode(text), (byte) => String.fromCharCode(byte)).join("");
const decode = (bytes) => decoder.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");
const ofHex = (digits) => String.fromCharCode(parseInt(digits, 16));

export const databaseOf = (key) => DATABASES.findLastIndex((prefix) => key.startsWith(prefix));
export const isPrintable = (text) => !UNPRINTABLE.test(text);

/** Returns the stored form of a name, without the prefix of its database. */
function stored(database, name) {
  return unchanged(database, name) ?? escaped(database, name);
}

/** Returns a name as text, or null if it needs escaping. */
function unchanged(database, name) {
  const text = decode(name);
  const isStorable = bytesOf(text) === name && (database > 0 || (text !== "" && databaseOf(text) === 0));
  return isStorable && unescaped(database, text) === null ? text : null;
}

function escaped(database, name) {
  if (name === "" && database === 0) return EMPTY;
  const text = decode(name.replace(CHARACTER, (bytes, invalid) =>
    (invalid ? MARKER + hex(invalid).toUpperCase() : bytes === MARKER ? MARKER + MARKER : bytes)));
  return database === 0 && databaseOf(text) > 0 ? text.replace("/", `${MARKER}2F`) : text;
}

/** Returns the name that needs escaping and has this escaped form, or null if there is none. */
function unescaped(database, text) {
  if (!text.includes(MARKER)) return null;
  const name = text === EMPTY ? "" : bytesOf(text).replace(/\x1a(?:\x1a|([0-9A-F]{2}))/g, (_, digits) => (digits ? ofHex(digits) : MARKER));
  return escaped(database, name) === text && unchanged(database, name) === null ? name : null;
}

/** Returns bytes as text, with escapes such as `\xff` and `\n` for all that is not printable. */
export function readableBytes(name) {
  return name.replace(CHARACTER, (bytes, invalid) => {
    const character = bytes.length === 1 ? bytes : decode(bytes);
    return ESCAPES[bytes] ?? (invalid || !isPrintable(character) ? [...bytes].map((byte) => `\\x${hex(byte)}`).join("") : character);
  });
}

export const readableText = (text) => readableBytes(bytesOf(text));

/** Returns the readable form of a stored key. */
export function readable(key) {
  const database = databaseOf(key);
  const text = key.slice(DATABASES[database].length);
  const name = readableBytes(unescaped(database, text) ?? bytesOf(text));
  // A name in database 0 must not look like a key of another database.
  return database === 0 && databaseOf(name) > 0 ? name.replace("/", "\\x2f") : DATABASES[database] + name;
}

/** Returns the bytes that typed text stands for. `convert` gets the byte of each escape. Other backslashes stay. */
function parse(text, convert = (byte) => byte) {
  return bytesOf(text).replace(/\\(?:x([0-9a-fA-F]{2})|[\\nrt])/g, (escape, digits) =>
    convert(digits ? ofHex(digits) : Object.keys(ESCAPES).find((byte) => ESCAPES[byte] === escape)));
}

/** Returns the stored key that has this readable form. */
export function keyOf(text) {
  const database = databaseOf(text);
  return DATABASES[database] + stored(database, parse(text.slice(DATABASES[database].length)));
}

const quoted = (bytes) => bytes.replace(/[\\*?[\]^-]/g, "\\$&");

/** These return the parameter `match` of `GET /keys`, which is escaped like a name in a database other than 0. */
export const matchOfPattern = (text) => stored(1, parse(text, quoted));
export const matchOfPrefix = (text) => stored(1, `${quoted(parse(text))}*`);
