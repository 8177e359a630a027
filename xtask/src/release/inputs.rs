//! Hashes the sources on which a result rests. A result counts while that hash stays the same (ADR 105).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use blake3::Hasher;

use super::rust_text::{Split, modules_of_tests, named_modules};

/// No program is built from these packages.
const ONLY_TESTS: [&str; 4] = ["crates/ev-sim", "fuzz", "tests", "xtask"];
/// Tests of many packages use these, so they count as programs.
const OF_ALL_TESTS: [&str; 2] = ["tests/compat/", "xtask/src/guests/"];
const SCRIPTS: &str = "console/e2e/";
/// Digits of a hash that are kept.
const DIGITS: usize = 16;

/// Whose results a change of a file ends. The functions of tests in it count by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reach {
    Everything,
    Package,
    UnitTests,
    /// A file below a package's `tests`: the tests in it, and those that use it.
    Users,
    /// Only what names its path.
    Named,
}

#[derive(Debug)]
struct Piece {
    path: String,
    hash: blake3::Hash,
    modules: BTreeSet<String>,
    runs_script: bool,
}

#[derive(Debug, Default)]
struct Package {
    shared: Hasher,
    of_unit_tests: Hasher,
    modules: Vec<Piece>,
    functions: BTreeMap<String, Vec<Piece>>,
}

#[derive(Debug, Default)]
pub struct Inputs {
    programs: Hasher,
    files: BTreeMap<String, blake3::Hash>,
    /// By their folders.
    packages: BTreeMap<String, Package>,
}

impl Piece {
    fn of(path: &str, text: &str) -> Self {
        let hash = hash_of(path, text.as_bytes());
        Self { path: path.to_owned(), hash, modules: named_modules(text), runs_script: text.contains(".js\"") }
    }

    fn uses(&self, file: &Self) -> bool {
        let folder = Path::new(folder_of_module(&file.path));
        let is_named = folder.file_name().is_some_and(|name| self.modules.contains(name.to_string_lossy().as_ref()));
        is_named || self.path == file.path || Path::new(&self.path).starts_with(folder)
    }
}

impl Inputs {
    /// `files` has the content of each file of the checkout, without documents.
    pub fn of(files: &BTreeMap<String, Vec<u8>>) -> Self {
        let rust = |path: &str| std::str::from_utf8(&files[path]).ok().filter(|_| path.ends_with(".rs"));
        let mut of_tests = BTreeSet::new();
        for (path, text) in files.keys().filter_map(|path| Some((path, rust(path)?))) {
            of_tests.extend(modules_of_tests(text).map(|name| format!("{}/{name}", folder_of_module(path))));
        }
        let mut inputs = Self::default();
        for (path, content) in files {
            inputs.add(path, content, rust(path).map(Split::of), reach(path, &of_tests));
        }
        for (path, text) in files.keys().filter_map(|path| Some((path, rust(path)?))) {
            inputs.add_borrowed(package_of(path), text);
        }
        inputs
    }

    /// Code that names the folder `tests` of another crate can use each script and data file in it.
    fn add_borrowed(&mut self, package: &str, text: &str) {
        for rest in text.split("../").skip(1) {
            let Some((name, _)) = rest.trim_start_matches("crates/").split_once("/tests") else { continue };
            let folder = format!("crates/{name}/tests/");
            let lent = self.files.range(folder.clone()..).take_while(|(path, _)| path.starts_with(&folder));
            for (_, hash) in lent.filter(|(path, _)| !path.ends_with(".rs")) {
                self.packages.entry(package.to_owned()).or_default().shared.update(hash.as_bytes());
            }
        }
    }

    fn add(&mut self, path: &str, content: &[u8], split: Option<Split>, reach: Reach) {
        let package = self.packages.entry(package_of(path).to_owned()).or_default();
        let (mut hash, mut has_tests) = (hash_of(path, content), false);
        self.files.insert(path.to_owned(), hash);
        if let Some(Split { mut code, of_tests, functions }) = split {
            has_tests = !functions.is_empty();
            for (name, text) in functions {
                package.functions.entry(name).or_default().push(Piece::of(path, &text));
            }
            if reach == Reach::Users {
                // A further file of tests changes no other test.
                code = code.split_inclusive('\n').filter(|line| !line.starts_with("mod ")).collect();
                code.push_str(&of_tests);
                package.modules.push(Piece::of(path, &code));
            } else {
                package.of_unit_tests.update(of_tests.as_bytes());
            }
            hash = hash_of(path, code.as_bytes());
        }
        let sum = match reach {
            Reach::Everything => &mut self.programs,
            Reach::UnitTests => &mut package.of_unit_tests,
            Reach::Package => &mut package.shared,
            Reach::Users if !has_tests => &mut package.shared,
            Reach::Users | Reach::Named => return,
        };
        sum.update(hash.as_bytes());
    }

    /// The programs, what all tests of the package in this folder share, and the files whose paths begin like one of these.
    pub fn of_check(&self, package: &str, paths: &[&str]) -> String {
        short(&self.begin(package, paths))
    }

    /// The same, and the test with the code that it uses.
    pub fn of_test(&self, folder: &str, name: &str, paths: &[&str]) -> String {
        let (function, mut sum) = (name.rsplit("::").next().unwrap_or(name), self.begin(folder, paths));
        let found = self.packages.get(folder).and_then(|package| Some((package, package.functions.get(function)?)));
        // A macro has made it.
        let Some((package, own)) = found else { return self.of_check(folder, &[paths, &[folder, SCRIPTS]].concat()) };
        let (mut used, mut others): (Vec<&Piece>, Vec<&Piece>) = (own.iter().collect(), Vec::new());
        if own.iter().any(|piece| piece.path.contains("/src/")) {
            sum.update(package.of_unit_tests.finalize().as_bytes());
        }
        others.extend(&package.modules);
        while let Some(piece) = used.pop() {
            sum.update(piece.hash.as_bytes());
            self.add_files(&mut sum, piece.runs_script.then_some(SCRIPTS).as_slice());
            used.extend(others.extract_if(.., |file| !piece.path.contains("/src/") && piece.uses(file)));
        }
        short(&sum)
    }

    pub fn of_programs(&self) -> String {
        short(&self.programs)
    }

    fn begin(&self, package: &str, paths: &[&str]) -> Hasher {
        let mut sum = self.programs.clone();
        if let Some(package) = self.packages.get(package) {
            sum.update(package.shared.finalize().as_bytes());
        }
        self.add_files(&mut sum, paths);
        sum
    }

    fn add_files(&self, sum: &mut Hasher, paths: &[&str]) {
        for start in paths {
            for (_, hash) in self.files.range((*start).to_owned()..).take_while(|(path, _)| path.starts_with(start)) {
                sum.update(hash.as_bytes());
            }
        }
    }
}

/// `of_tests` has the folders of the modules that only unit tests have.
fn reach(path: &str, of_tests: &BTreeSet<String>) -> Reach {
    let package = package_of(path);
    let is_in = |folder: &str| path[package.len()..].starts_with(folder);
    let mut modules = Path::new(folder_of_module(path)).ancestors();
    if OF_ALL_TESTS.iter().any(|folder| path.starts_with(folder)) {
        Reach::Everything
    } else if path.starts_with(SCRIPTS) || path.ends_with(".test.ts") || ["deny.toml", "rustfmt.toml"].contains(&path) {
        Reach::Named
    } else if is_in("/tests/") {
        Reach::Users
    } else if path.starts_with("tests/src/bin/") || modules.any(|one| of_tests.contains(one.to_string_lossy().as_ref()))
    {
        Reach::UnitTests
    } else if is_in("/examples/") || ONLY_TESTS.contains(&package) {
        Reach::Package
    } else {
        Reach::Everything
    }
}

fn package_of(path: &str) -> &str {
    let depth = usize::from(path.starts_with("crates/") || path.starts_with("guests/"));
    path.match_indices('/').nth(depth).map_or("", |(end, _)| &path[..end])
}

/// Where the modules within this file's module are.
fn folder_of_module(path: &str) -> &str {
    ["/mod.rs", "/main.rs", "/lib.rs", ".rs"].iter().find_map(|end| path.strip_suffix(end)).unwrap_or(path)
}

fn hash_of(path: &str, content: &[u8]) -> blake3::Hash {
    Hasher::new().update(path.as_bytes()).update(&[0]).update(content).finalize()
}

fn short(sum: &Hasher) -> String {
    sum.finalize().to_hex()[..DIGITS].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 11] = [
        (
            "crates/a/src/lib.rs",
            "fn a() { EARLY }\n#[cfg(test)]\nmod fixtures;\n#[cfg(test)]\nmod tests {\n    fn help() { HELP }\n    #[test]\n    fn unit() {\n        UNIT\n    }\n}\nfn b() { LATE }\n",
        ),
        ("crates/a/src/fixtures/more.rs", "FIXTURE"),
        ("crates/a/tests/server.py", "SERVER"),
        ("crates/ev-sim/src/lib.rs", "MODEL"),
        ("console/e2e/page.js", "SCRIPT"),
        ("packaging/debian/rules", "RULES"),
        ("tests/src/lab.rs", "HARNESS \"/../crates/a/tests\""),
        ("tests/src/bin/ev-soak/main.rs", "SOAK"),
        ("tests/tests/all/main.rs", "mod disks;\nmod MODULE;\n"),
        (
            "tests/tests/all/disks.rs",
            "pub fn fill() { FILL }\n\n#[test]\nfn full() {\n    FULL\n}\n\n#[test]\nfn page() {\n    run(\"page.js\");\n}\n",
        ),
        (
            "tests/tests/all/hosts.rs",
            "fn kill() { KILL }\n#[tokio::test]\nasync fn dies() {\n    crate::disks::fill();\n}\n",
        ),
    ];
    const TESTS: [(&str, &str); 4] = [("crates/a", "unit"), ("tests", "full"), ("tests", "page"), ("tests", "dies")];

    fn ended_by(old: &str, new: &str) -> String {
        assert!(FILES.iter().any(|(_, text)| text.contains(old)));
        let [before, after] = [old, new]
            .map(|word| Inputs::of(&FILES.map(|(path, text)| (path.into(), text.replace(old, word).into())).into()));
        let ended = TESTS.iter().filter(|(at, name)| before.of_test(at, name, &[]) != after.of_test(at, name, &[]));
        ended.map(|(_, name)| *name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn one_line_of_a_program_ends_all_results() {
        for word in ["EARLY", "LATE", "RULES"] {
            assert_eq!(ended_by(word, "other"), "unit full page dies", "{word}");
        }
    }

    #[test]
    fn a_change_of_tests_ends_the_results_of_those_that_use_it() {
        let cases = [
            ("UNIT", "unit"),
            ("HELP", "unit"),
            ("FIXTURE", "unit"),
            ("FULL", "full"),
            ("KILL", "dies"),
            ("SCRIPT", "page"),
            ("FILL", "full page dies"),
            ("HARNESS", "full page dies"),
            ("SERVER", "unit full page dies"),
            ("MODEL", ""),
            ("MODULE", ""),
            ("SOAK", ""),
        ];
        assert_eq!(cases.map(|(word, _)| ended_by(word, "other")), cases.map(|(_, ended)| ended));
        assert_eq!(ended_by("FULL\n}\n", "FULL\n}\n\n/// Why.\n#[test]\nfn new() {\n}\n"), "");
    }
}
