// A client that is made from the API's description: it has no types of its own. The test checks its types, and runs it against a real pool.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

const [baseUrl, token] = process.argv.slice(2);
if (!baseUrl || !token) throw new Error("give an address and a token");
const client = createClient<paths>({ baseUrl, headers: { authorization: `Bearer ${token}` } });

/** The answer of a request that must succeed. */
function answer<T>(result: { data?: T; error?: unknown }): T {
  if (result.data === undefined) throw new Error(JSON.stringify(result.error));
  return result.data;
}

const made = answer(
  await client.POST("/v1/vms", {
    body: {
      name: "ts01",
      vcpus: 1,
      memory_mib: 64,
      uefi: false,
      boot: { from: "disk" },
      disks: [{ size_bytes: 1 << 20 }],
      nics: [],
    },
  }),
);
const vms = answer(await client.GET("/v1/vms"));
if (!vms.some((vm) => vm.uuid === made.uuid && vm.name === "ts01")) throw new Error("the new VM is not in the list");

const refused = await client.GET("/v1/vms/{vm}", { params: { path: { vm: "nobody" } } });
if (refused.error?.error !== "not-found") throw new Error(`an unknown VM gives ${JSON.stringify(refused)}`);

answer(await client.DELETE("/v1/vms/{vm}", { params: { path: { vm: "ts01" } } }));
console.log("a generated client works");
