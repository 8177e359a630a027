//! Takes commands and files from the manual, so that scenarios try what readers copy.

/// The first block of code with this language on a page of `docs/user`.
///
/// # Panics
/// If there is none.
#[must_use]
pub fn from_manual(page: &str, language: &str) -> String {
    let text = std::fs::read_to_string(format!("{}/../docs/user/{page}", env!("CARGO_MANIFEST_DIR"))).expect("a page");
    let block = text.split_once(&format!("```{language}\n")).and_then(|(_, rest)| rest.split_once("```"));
    block.expect("the page has such a block").0.to_owned()
}
