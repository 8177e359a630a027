// Renders the documents into `dist/site/manual`. A link that leads nowhere fails the build, also one from the console.
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import Slugger from "github-slugger";
import { Marked } from "marked";

const ROOT = "..";
/** @param {string} text */
const escape = (text) => text.replace(/[&<>"]/g, (sign) => `&#${sign.charCodeAt(0)};`);
/** @param {string} folder */
const below = (folder) => readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" }).map((name) => join(folder, name));
/** @param {string} path */
const read = (path) => readFileSync(join(ROOT, path), "utf8");

/** @param {string} source A path in the repository. */
function addressOf(source) {
  const path = source.startsWith("docs/") ? source.slice(5) : `project/${source}`;
  return `/manual/${path.replace(/README\.md$/, "index.md").replace(/\.md$/, ".html")}`;
}

/** @param {import("marked").Tokens.Generic} token @returns {string} */
function textOf(token) {
  if (token.type === "html") return "";
  const cells = token.items ?? token.rows?.flat();
  return cells?.map(textOf).join(" ") ?? token.tokens?.map(textOf).join("") ?? token.text ?? "";
}

/** @param {string} source @param {Set<string>} shipped */
function render(source, shipped) {
  const [address, slugger, links, sections] = [addressOf(source), new Slugger(), [], []];
  /** `null`: it leads to source code, which no host has. */
  function resolve(href) {
    if (/^[a-z]+:/.test(href)) return href;
    const [path, anchor] = href.split("#");
    const file = path ? join(dirname(source), path) : source;
    if (!shipped.has(file) && existsSync(join(ROOT, file))) return null;
    links.push(addressOf(file) + (anchor ? `#${anchor}` : ""));
    return links.at(-1);
  }
  const marked = new Marked({
    renderer: {
      heading({ depth, tokens, anchor }) {
        return `<h${depth} id="${anchor}">${this.parser.parseInline(tokens)}</h${depth}>\n`;
      },
      link({ href, tokens }) {
        const [to, text] = [resolve(href), this.parser.parseInline(tokens)];
        return to ? `<a href="${escape(to)}">${text}</a>` : text;
      },
      image: ({ href, text }) => `<img src="${escape(resolve(href))}" alt="${escape(text)}">`,
      html: ({ text }) => (/^(<!--|<br>)/.test(text) ? text : escape(text)),
    },
  });
  const tokens = marked.lexer(read(source));
  for (const token of tokens) {
    const text = textOf(token).replace(/\s+/g, " ");
    if (token.type === "heading") {
      token.anchor = slugger.slug(text);
      sections.push({ id: `${address}#${token.anchor}`, page: sections[0]?.page ?? text, heading: text, text: "" });
    } else if (text && sections.length) sections.at(-1).text += `${text} `;
  }
  // The keyboard must be able to scroll what is too wide.
  const content = marked.parser(tokens).replace(/<(pre|table)>/g, '<$1 tabindex="0">');
  return { source, address, content, links, sections };
}

/** The pages in the order of the manual's first page. @param {string} present */
function navigation(present) {
  const line = ([, heading, name, path]) => {
    const to = path && addressOf(join("docs", path));
    return heading ? `<b>${escape(heading)}</b>` : `<a href="${to}"${to === present ? ' aria-current="page"' : ""}>${escape(name)}</a>`;
  };
  return [...read("docs/README.md").matchAll(/^## (.+)|^\| \[(.+?)\]\((.+?)\)/gm)].map(line).join("\n");
}

/** Components name their section as `help="page#heading"`. @param {string} source */
function linksOfConsole(source) {
  const links = [...read(source).matchAll(/\bhelp="([^"#]+)(#[^"]+)?"/g)].map(
    ([, page, anchor = ""]) => `/manual/user/${page}.html${anchor}`,
  );
  const whole = [...read(source).matchAll(/\/manual\/[\w/]+\.html/g)].map(([link]) => link);
  return { source, links: [...links, ...whole] };
}

/** @param {string} site The folder in which Vite has built `manual.html`. */
export function buildManual(site) {
  const shipped = new Set([...below("docs"), ...readdirSync(ROOT)].filter((name) => /\.(md|svg|webp)$/.test(name)));
  const pages = [...shipped].filter((name) => name.endsWith(".md")).map((source) => render(source, shipped));
  const sections = pages.flatMap((page) => page.sections);
  const known = new Set([...[...shipped].map(addressOf), ...sections.map((section) => section.id)]);
  const components = below("console/src")
    .filter((name) => name.endsWith(".svelte"))
    .map(linksOfConsole);
  const dead = [...pages, ...components].flatMap(({ source, links }) =>
    links.filter((link) => !known.has(link)).map((link) => `${source}: ${link}`),
  );
  if (dead.length) throw new Error(`these links into the manual lead nowhere:\n${dead.join("\n")}`);

  const frame = readFileSync(join(site, "manual.html"), "utf8");
  rmSync(join(site, "manual.html"));
  for (const { address, content, sections } of pages) {
    const parts = { title: escape(sections[0].page), content, pages: navigation(address) };
    mkdirSync(dirname(join(site, address)), { recursive: true });
    writeFileSync(
      join(site, address),
      frame.replace(/\{(title|content|pages)\}/g, (_, name) => parts[name]),
    );
  }
  for (const picture of [...shipped].filter((name) => !name.endsWith(".md"))) cpSync(join(ROOT, picture), join(site, addressOf(picture)));
  writeFileSync(join(site, "manual/sections.json"), JSON.stringify(sections.filter((section) => !section.id.includes("/adr/"))));
}
