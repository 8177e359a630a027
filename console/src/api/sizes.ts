// Has the host read a size that a person has typed.
import { api, ask } from "./client";

/** A plain number counts GiB. A text that begins with `+` adds to `present_bytes`. */
export async function bytesOf(typed: number | string, present_bytes = 0): Promise<number> {
  return (await ask(api().GET("/v1/size", { params: { query: { text: String(typed), present_bytes } } }))).size_bytes;
}
