/** Uses two nodes, whose URLs are the arguments, with the client that was generated for TypeScript. */

import { Configuration, DataApi, ResponseError } from "./client/index";

function node(url: string): DataApi {
  return new DataApi(new Configuration({ basePath: url }));
}

async function keys(node: DataApi, causalContext: string): Promise<string[]> {
  return (await node.keys({ prefix: "typescript/", causalContext })).keys.map((key) => key.key);
}

function same(actual: unknown, expected: unknown): void {
  if (JSON.stringify(actual) !== JSON.stringify(expected)) {
    throw new Error(`${JSON.stringify(actual)} is not ${JSON.stringify(expected)}`);
  }
}

const [first, second] = Deno.args.map(node);

const values = { "typescript/a": "1", "typescript/b": "2" };
const written = await first.set({ setRequest: { values }, acks: "all" });
same(written.durableOn, [0, 1]);
const causalContext = written.context;
same(await second.read({ key: "typescript/a", causalContext }), "1");
const many = await second.readMany({ readManyRequest: { keys: new Set(["typescript/b"]) }, causalContext });
same(many.values, { "typescript/b": "2" });
same(await keys(second, causalContext), ["typescript/a", "typescript/b"]);

const deleted = await second.set({ setRequest: { values: { "typescript/a": null } }, causalContext });
same(await keys(first, deleted.context), ["typescript/b"]);

const added = await first.set({ setRequest: { add: { "typescript/n": 2 }, ttl: 3600 } });
same(added.values, { "typescript/n": "2" });
same((await first.deletePrefix({ prefix: "typescript/" })).deleted, 2);

const refusal: unknown = await first.set({ setRequest: { values: {} } }).catch((error: unknown) => error);
if (!(refusal instanceof ResponseError)) throw new Error("a write of nothing was taken");
same(refusal.response.status, 422);
same((await refusal.response.json()).type, "/problems/no-entries");
