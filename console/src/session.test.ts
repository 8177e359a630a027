import { expect, test, vi } from "vitest";
import type { SignedIn } from "./api/types";

/** Node keeps no storage of pages without a file, and has no address of one. */
function storage() {
  const kept = new Map<string, string>();
  return { getItem: (key: string) => kept.get(key) ?? null, setItem: (key: string, value: string) => void kept.set(key, value) };
}
const page = { hash: "" };
let turn = () => {};
vi.stubGlobal("location", page);
vi.stubGlobal("addEventListener", (_: string, listener: () => void) => (turn = listener));
vi.stubGlobal("sessionStorage", storage());
vi.stubGlobal("localStorage", storage());
const { session } = await import("./session.svelte");

function visit(hash: string): void {
  page.hash = hash;
  turn();
}
const signedIn = (user: string, token: string): SignedIn => ({ user, token, browser: `browser of ${user}`, ends: "", needs_second_factor: false, hand_over: null });

test("each pool has its own session, and requests to other pools also carry the one of this pool", () => {
  visit("#/pool/plant/vms");
  expect([session.pool, session.token]).toEqual(["", null]);
  session.begin(signedIn("anna", "here"));
  expect([session.pool, session.token]).toEqual(["plant", null]);
  expect(session.headers()).toEqual({ authorization: "Bearer here" });
  session.begin(signedIn("ben", "there"));
  expect(session.headers()).toEqual({ authorization: "Bearer here", "evenkeel-other-token": "there" });
  expect([session.browserOf("ben"), session.browserOf("anna")]).toEqual(["browser of ben", null]);

  visit("#/vms");
  expect([session.user, session.browserOf("anna")]).toEqual(["anna", "browser of anna"]);
  expect(session.headers(), "this pool never gets the token of another one").toEqual({ authorization: "Bearer here" });

  session.end("over", "plant");
  expect([session.user, session.reason, session.others]).toEqual(["anna", "", []]);
  visit("#/pool/plant");
  expect([session.user, session.reason]).toEqual([null, "over"]);
  session.begin(signedIn("ben", "there"));
  session.end("over", "");
  expect([session.pool, session.reason, session.headers(), session.others]).toEqual(["", "over", {}, []]);
});
