// Builds the console into `dist/site`, from where `ev-console` takes it.
import { readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { svelte } from "@sveltejs/vite-plugin-svelte";
import { defineConfig, type Plugin } from "vite";
import { buildManual } from "./manual.js";

const SITE = "dist/site";
/** What a browser may load before it shows the sign-in page, compressed. */
const FIRST_LOAD_MAX_KB = (JSON.parse(readFileSync("budgets.json", "utf8")) as { first_load_gzip_kb: number }).first_load_gzip_kb;

/** Adds the manual, and compresses all files once, so that `evd` can send them as they are. Fonts are compressed already. */
function compress(): Plugin {
  return {
    name: "compress",
    apply: "build",
    closeBundle() {
      buildManual(SITE);
      for (const name of readdirSync(SITE, { recursive: true, encoding: "utf8" })) {
        const path = join(SITE, name);
        if (!/\.(html|js|css|svg|json)$/.test(name)) continue;
        writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
        rmSync(path);
      }
      const first = firstLoad();
      const kb = first.reduce((sum, name) => sum + readFileSync(join(SITE, name)).length, 0) / 1024;
      console.log(`first load: ${kb.toFixed(0)} KB in ${first.length} files`);
      if (kb > FIRST_LOAD_MAX_KB) throw new Error(`the first load must stay below ${FIRST_LOAD_MAX_KB} KB`);
    },
  };
}

/** The page itself, the files that it names, and the fonts. */
function firstLoad(): string[] {
  const page = gunzipSync(readFileSync(join(SITE, "index.html.gz"))).toString();
  const named = [...page.matchAll(/"\/(assets\/[^"]+)"/g)].map(([, name]) => `${name}.gz`);
  const fonts = readdirSync(join(SITE, "assets")).filter((name) => name.endsWith(".woff2"));
  return ["index.html.gz", ...named, ...fonts.map((name) => `assets/${name}`)];
}

export default defineConfig({
  plugins: [svelte(), compress()],
  build: {
    outDir: SITE,
    emptyOutDir: true,
    target: "es2022",
    rollupOptions: { input: ["index.html", "serial.html", "manual.html"] },
    // The content security policy allows no `data:` addresses for fonts and styles.
    assetsInlineLimit: 0,
  },
  test: { include: ["src/**/*.test.ts"] },
} as never);
