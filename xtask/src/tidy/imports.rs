//! Refuses imports in `evd` that point upwards, or that close a loop through several of its folders.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::Result;

use crate::run::workspace;

const SOURCES: &str = "crates/evd/src/";

/// The modules of `evd`, from the lowest layer to the highest one. A module imports only from its own layer and from lower ones.
const LAYERS: [&[&str]; 7] = [
    &["answers", "config", "errors", "host"],
    &["stores"],
    &["app", "between_hosts", "between_sites", "desk", "feed", "history", "pool", "remote", "uplinks", "vms"],
    &["check", "diagnose"],
    &["ops"],
    &["background", "http"],
    &["start"],
];

/// The path of a module or an item, without `crate`.
type Path = Vec<String>;
/// Each file as the path of its module, with the files that it imports from.
type Imports = BTreeMap<Path, BTreeSet<Path>>;

/// `names` are the source files of the checkout.
pub fn complaints<'a>(names: impl Iterator<Item = &'a str>) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for name in names.filter(|name| !name.ends_with("/main.rs") && !name.ends_with("tests.rs")) {
        let (Some(inner), path) = (name.strip_prefix(SOURCES), workspace().join(name)) else { continue };
        if path.exists() {
            files.push((inner, fs::read_to_string(path)?));
        }
    }
    Ok(check(&files))
}

/// `files` has the name and the text of each file.
fn check(files: &[(&str, String)]) -> Vec<String> {
    let imports = imports(files);
    let layer = |module: &Path| LAYERS.iter().position(|layer| layer.contains(&module[0].as_str()));
    let name = |module: &Path| format!("{}.rs", module.join("/"));
    let mut complaints = Vec::new();
    for (file, imported) in &imports {
        let mut complain = |text: String| complaints.push(format!("{SOURCES}{}: {text}", name(file)));
        if layer(file).is_none() {
            complain(format!("give the module {} a layer in xtask/src/tidy/imports.rs", file[0]));
            continue;
        }
        for other in imported.iter().filter(|other| other[0] != file[0]) {
            if layer(other) > layer(file) {
                complain(format!("imports from {}, which is in a higher layer: move that name down", name(other)));
            } else if layer(other) == layer(file) && reaches(&imports, other, file) {
                complain(format!("imports from {}, whose imports lead back to this file", name(other)));
            }
        }
    }
    complaints
}

fn imports(files: &[(&str, String)]) -> Imports {
    let module = |name: &str| -> Path {
        name.trim_end_matches(".rs").trim_end_matches("/mod").split('/').map(str::to_owned).collect()
    };
    let modules: BTreeSet<Path> = files.iter().map(|(name, _)| module(name)).collect();
    let file_of = |path: Path| (1..=path.len()).rev().find_map(|length| modules.get(&path[..length])).cloned();
    let of_file = |(name, text): &(&str, String)| {
        let own = module(name);
        let imported = paths(text).into_iter().filter_map(|path| file_of(absolute(&own, &path)));
        let others = imported.filter(|other| *other != own).collect();
        (own, others)
    };
    files.iter().map(of_file).collect()
}

/// The paths that a file names outside of its comments and tests. A `use` with braces gives one path for each name.
fn paths(text: &str) -> Vec<String> {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: Vec<&str> = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let (mut paths, mut open) = (Vec::new(), Vec::<String>::new());
    let is_of_path = |letter: char| letter.is_alphanumeric() || "_:".contains(letter);
    for piece in code.join("\n").split_inclusive(|letter| !is_of_path(letter)) {
        let word = piece.trim_end_matches(|letter| !is_of_path(letter));
        if word.ends_with("::") && piece.ends_with('{') {
            open.push(word.to_owned());
            continue;
        }
        if word.contains("::") || (!open.is_empty() && !word.is_empty()) {
            paths.push(open.concat() + word);
        }
        if piece.ends_with('}') {
            open.pop();
        }
    }
    paths
}

/// A path as it is written in the module `own`. A path into another crate leads to `own` itself.
fn absolute(own: &Path, written: &str) -> Path {
    let mut path = own.clone();
    for part in written.split("::") {
        match part {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            _ => path.push(part.to_owned()),
        }
    }
    path
}

fn reaches(imports: &Imports, from: &Path, to: &Path) -> bool {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(file) = next.pop() {
        if seen.insert(file) {
            next.extend(&imports[file]);
        }
    }
    seen.contains(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(files: &[(&'static str, &str)]) -> Vec<String> {
        check(&files.iter().map(|(name, text)| (*name, (*text).to_owned())).collect::<Vec<_>>())
    }

    #[test]
    fn an_import_from_a_higher_layer_is_refused_however_it_is_written() {
        for text in [
            "use crate::ops::vm::Call;",
            "use crate::{\n    errors,\n    ops::{self, vm::Call},\n};",
            "fn f() { super::super::ops::vm::start(); }",
        ] {
            let said = checked(&[("stores/images.rs", text), ("ops/vm.rs", ""), ("errors.rs", "")]);
            assert_eq!(said.len(), 1, "{text}");
            assert!(said[0].contains("stores/images.rs: imports from ops/vm.rs, which is in a higher"), "{said:?}");
        }
    }

    #[test]
    fn comments_tests_and_imports_that_point_down_are_accepted() {
        let lower = "/// See [`crate::ops::vm`].\nuse std::fs;\n#[cfg(test)]\nmod tests {\n    use crate::ops::vm;\n}";
        assert_eq!(checked(&[("errors.rs", lower), ("ops/vm.rs", "use crate::errors::internal;")]), [""; 0]);
    }

    #[test]
    fn a_loop_through_two_folders_is_refused_and_one_inside_a_folder_is_not() {
        let member = |text| [("app.rs", "use crate::pool::member::Member;"), ("pool/member.rs", text)];
        let keys = ("pool/keys.rs", "use super::member::Member;\nuse crate::app::App;");
        assert_eq!(checked(&[&member("")[..], &[keys]].concat()), [""; 0]);
        assert_eq!(checked(&[&member("use super::keys::Keys;")[..], &[keys]].concat()).len(), 2);
        assert_eq!(checked(&[("vms/a.rs", "use super::b::B;"), ("vms/b.rs", "use super::a::A;")]), [""; 0]);
    }

    #[test]
    fn a_new_module_needs_a_layer() {
        assert!(checked(&[("backups.rs", "")])[0].contains("give the module backups a layer"));
    }
}
