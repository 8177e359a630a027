//! Lists the crates and npm packages from which the programs are built, with their licences, in CycloneDX 1.5.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::programs::PROGRAMS;
use crate::run::{cargo, quiet, workspace};

#[derive(Debug)]
struct Component {
    name: String,
    version: String,
    licence: String,
    /// Otherwise only the build or the tests use it.
    is_shipped: bool,
}

/// By their package URLs.
type Components = BTreeMap<String, Component>;

pub fn document() -> Result<Value> {
    let mut all = Components::new();
    add_crates(&mut all, false)?;
    add_crates(&mut all, true)?;
    add_npm_packages(&mut all)?;
    let mut components = Vec::new();
    for (purl, Component { name, version, licence, is_shipped }) in all {
        ensure!(!licence.is_empty(), "{purl} names no licence");
        let scope = if is_shipped { "required" } else { "excluded" };
        components.push(json!({
            "type": "library", "bom-ref": purl, "purl": purl, "name": name, "version": version, "scope": scope,
            "licenses": [{"expression": licence}],
        }));
    }
    let own = json!({
        "type": "application", "name": "evenkeel", "version": env!("CARGO_PKG_VERSION"),
        "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
    });
    Ok(json!({
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": own}, "components": components,
    }))
}

fn add_crates(all: &mut Components, is_shipped: bool) -> Result<()> {
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--color=never", "--prefix=none", "--format={l}|{p}"]);
    tree.args(["--target=x86_64-unknown-linux-gnu", "--target=aarch64-unknown-linux-gnu"]);
    if is_shipped {
        tree.args(["--edges=normal", "--package=ev-ramtrack"]).args(PROGRAMS.map(|name| format!("--package={name}")));
    } else {
        tree.arg("--workspace");
    }
    // Our own crates have their folder in brackets.
    for line in quiet(&mut tree)?.lines().filter(|line| !line.is_empty() && !line.contains(" (/")) {
        let (licence, package) = line.split_once('|').unwrap_or_default();
        let [name, version, ..] = package.split(' ').collect::<Vec<_>>()[..] else {
            bail!("cargo tree has printed {line:?}")
        };
        let (name, version) = (name.to_owned(), version.trim_start_matches('v').to_owned());
        // Old crates write `/` for `OR`.
        let licence = licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
        all.insert(purl("cargo", &name, &version), Component { name, version, licence, is_shipped });
    }
    Ok(())
}

fn add_npm_packages(all: &mut Components) -> Result<()> {
    let lock: Value = serde_json::from_slice(&fs::read(workspace().join("console/package-lock.json"))?)?;
    for (path, package) in lock["packages"].as_object().context("package-lock.json has no packages")? {
        let Some((_, folder)) = path.rsplit_once("node_modules/") else { continue };
        let [name, version, licence] = [("name", folder), ("version", ""), ("license", "")]
            .map(|(field, otherwise)| package[field].as_str().unwrap_or(otherwise).to_owned());
        let entry = all.entry(purl("npm", &name, &version));
        entry.or_insert(Component { name, version, licence, is_shipped: false }).is_shipped |= package["dev"] != true;
    }
    Ok(())
}

fn purl(kind: &str, name: &str, version: &str) -> String {
    format!("pkg:{kind}/{}@{}", name.replace('@', "%40"), version.replace('+', "%2B"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_dependency_has_a_licence_and_tools_do_not_count_as_shipped() {
        let document = super::document().unwrap();
        let find = |name: &str| document["components"].as_array().unwrap().iter().find(|one| one["name"] == name);
        let scopes = ["openraft", "@novnc/novnc", "proptest", "eslint"].map(|name| &find(name).unwrap()["scope"]);
        assert_eq!(scopes, ["required", "required", "excluded", "excluded"]);
        assert_eq!(find("@novnc/novnc").unwrap()["licenses"][0]["expression"], "MPL-2.0");
        assert!(find("evd").is_none() && !document.to_string().contains("://"));
    }
}
