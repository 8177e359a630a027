//! The files of the console and the manual, as `cargo xtask console` has built them from `console/`.
//!
//! They are part of the program. Without optimisation, the program reads them from the checkout, so that a new console needs no new program.

use std::borrow::Cow;

use rust_embed::Embed;

#[derive(Embed)]
#[folder = "../../console/dist/site"]
#[allow_missing = true]
struct Site;

/// What a browser gets from a program that was built without the console.
const MISSING: &str = include_str!("missing.html");

/// A file of the console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub content: Cow<'static, [u8]>,
    /// For the header `content-type`.
    pub kind: &'static str,
    pub is_gzip: bool,
    /// Its name has a hash of its content, so a browser never has to ask for it again.
    pub is_final: bool,
}

/// Whether the console was built before this program.
#[must_use]
pub fn is_included() -> bool {
    Site::get("index.html.gz").is_some()
}

/// The file at a path, which begins with `/`.
#[must_use]
pub fn file(path: &str) -> Option<File> {
    let name = match path {
        "/" => "index.html",
        "/manual" | "/manual/" | "/docs" | "/docs/" | "/help" => "manual/index.html",
        _ => path.strip_prefix('/')?,
    };
    let kind = kind(name)?;
    let is_final = name.starts_with("assets/");
    let of = |content, is_gzip| File { content, kind, is_gzip, is_final };
    if let Some(found) = Site::get(&format!("{name}.gz")) {
        return Some(of(found.data, true));
    }
    if let Some(found) = Site::get(name) {
        return Some(of(found.data, false));
    }
    (path == "/").then(|| of(Cow::Borrowed(MISSING.as_bytes()), false))
}

fn kind(name: &str) -> Option<&'static str> {
    Some(match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "json" => "application/json",
        "webp" => "image/webp",
        "woff2" => "font/woff2",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_always_a_page_and_nothing_outside_of_the_console() {
        let page = file("/").unwrap();
        assert_eq!((page.kind, page.is_final), ("text/html; charset=utf-8", false));
        for path in ["", "/../../index.html", "/../../src/icon.svg", "/.gitignore", "/v1/pool", "/assets/none.js"] {
            assert_eq!(file(path), None, "{path}");
        }
    }

    #[test]
    fn the_page_of_a_program_without_a_console_says_how_to_get_one() {
        assert!(MISSING.contains("cargo xtask console") && MISSING.contains("ev pool-show"));
    }
}
