// Indents JSON for reading. It changes only the white space between tokens, so numbers keep all their digits, and
// objects keep the order of their fields and those that repeat.

/** Longer or deeper JSON is shown as it is. */
const MAX_LENGTH = 256 << 10;
const MAX_DEPTH = 32;

/** A string, an empty object or array, a punctuation mark, or a number or word. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;

/** Whether a text is an object or an array with something in it. */
export function isJson(text) {
  if (text.length > MAX_LENGTH || !/^\s*[{[]\s*[^\s}\]]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents a text for which `isJson` holds. */
export function indented(text) {
  let [result, depth] = ["", 0];
  const newLine = () => `\n${"  ".repeat(depth)}`;
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === "{" || token === "[") {
      depth += 1;
      if (depth > MAX_DEPTH) return text;
      result += token + newLine();
    } else if (token === "}" || token === "]") {
      depth -= 1;
      result += newLine() + token;
    } else if (token === ",") result += token + newLine();
    else result += token === ":" ? ": " : token;
  }
  return result;
}
