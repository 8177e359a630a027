//! Adds packages to a signed apt repository: a flat folder, which any web server can serve.
//!
//! The folder keeps the packages of earlier releases, because a pool can't skip a release. Others may be able to write to it. So the
//! signature covers only the new packages, and those that the last signature has covered.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::run::{quiet, replace_file, target};

/// The list that `InRelease` has signed, while both files are replaced.
const EARLIER_LIST: &str = "Packages.earlier";
const TRIAL_KEY: &str = "Evenkeel trial repository";
/// `packaging/apt` lets hosts take only these from the repository.
pub const OWN_PACKAGES: [&str; 4] = ["evenkeel", "evenkeel-machine", "evenkeel-quorum", "evenkeel-usb"];

/// Where the repository is, and who signs it.
#[derive(Debug, Default, clap::Args)]
pub struct Repository {
    /// Add the packages to the apt repository in this folder [default: target/repository]
    #[arg(long = "repository", value_name = "FOLDER")]
    folder: Option<PathBuf>,
    /// The address at which your web server will serve that folder [default: the folder itself]
    #[arg(long, value_parser = url)]
    url: Option<String>,
    /// Sign with this key of your gpg [default: a key for trials in target/repository-key]
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// The folder of the key for trials, if it is not the usual one.
    #[arg(skip)]
    trial_home: Option<PathBuf>,
}

fn url(text: &str) -> Result<String> {
    let text = text.trim();
    let is_known = ["https://", "http://", "file:/"].iter().any(|start| text.starts_with(start));
    ensure!(
        is_known && !text.contains(char::is_whitespace),
        "give an address such as https://apt.example.org/evenkeel"
    );
    if text.starts_with("http://") {
        eprintln!("Over http://, others can replace the repository's key. Compare its fingerprint on each host.");
    }
    Ok(text.to_owned())
}

/// Writes the list of the packages in a folder.
pub fn index(folder: &Path) -> Result<()> {
    let list = quiet(Command::new("apt-ftparchive").args(["packages", "."]).current_dir(folder))?;
    fs::write(folder.join("Packages"), list).with_context(|| format!("writing into {}", folder.display()))
}

impl Repository {
    fn gpg(&self) -> Command {
        let mut gpg = Command::new("gpg");
        if self.key.is_none() {
            gpg.arg("--batch").arg("--homedir").arg(self.trial_home());
        }
        gpg
    }

    /// Whether other machines can reach the repository.
    pub fn is_served(&self) -> bool {
        self.url.as_ref().is_some_and(|url| url.starts_with("http"))
    }

    fn trial_home(&self) -> PathBuf {
        self.trial_home.clone().unwrap_or_else(|| target().join("repository-key"))
    }

    fn key(&self) -> &str {
        self.key.as_deref().unwrap_or(TRIAL_KEY)
    }

    /// Checks the key before the long build, or makes the key for trials.
    pub fn ensure_key(&self) -> Result<()> {
        let find = || quiet(self.gpg().args(["--list-secret-keys", "--", self.key()])).map(drop);
        if self.key.is_some() {
            return find()
                .with_context(|| format!("gpg has no secret key {:?}: see gpg --list-secret-keys", self.key()));
        }
        eprintln!("The repository gets a key for trials, which `cargo clean` deletes. For real hosts, give --key.");
        DirBuilder::new().recursive(true).mode(0o700).create(self.trial_home())?;
        let make = ["--passphrase", "", "--quick-generate-key", TRIAL_KEY, "ed25519", "sign", "never"];
        find().or_else(|_| quiet(self.gpg().args(make)).map(drop))
    }

    fn fingerprint(&self) -> Result<String> {
        let keys = quiet(self.gpg().args(["--with-colons", "--list-secret-keys", "--", self.key()]))?;
        let first = keys.lines().find_map(|line| line.strip_prefix("fpr:")).context("gpg names no fingerprint")?;
        Ok(first.trim_matches(':').to_owned())
    }

    /// The list of packages that this key has signed last in the folder. `private` is a folder for copies that nobody else can change.
    fn signed_list(&self, folder: &Path, private: &Path) -> Result<String> {
        if !folder.join("InRelease").try_exists()? {
            return Ok(String::new());
        }
        let (list, text) = (private.join("Packages"), private.join("Release"));
        let mut verify = self.gpg();
        verify.args(["--status-fd", "1", "--output"]).arg(&text).arg("--verify").arg(folder.join("InRelease"));
        let (status, own) = (quiet(&mut verify)?, self.fingerprint()?);
        let is_own = |line: &str| line.starts_with("[GNUPG:] VALIDSIG ") && line.ends_with(&own);
        ensure!(status.lines().any(is_own), "another key has signed InRelease");
        let release = fs::read_to_string(text)?;
        for name in ["Packages", EARLIER_LIST].into_iter().filter(|name| folder.join(name).exists()) {
            fs::copy(folder.join(name), &list).with_context(|| format!("reading {name}"))?;
            let sum = quiet(Command::new("sha256sum").arg("Packages").current_dir(private))?;
            if release.lines().any(|line| line.split_whitespace().step_by(2).eq(sum.split_whitespace())) {
                return Ok(fs::read_to_string(list)?);
            }
        }
        bail!("Packages was changed after it was signed")
    }

    /// Returns the folder.
    pub fn add(&self, packages: &[PathBuf]) -> Result<PathBuf> {
        let folder = std::path::absolute(self.folder.clone().unwrap_or_else(|| target().join("repository")))?;
        fs::create_dir_all(&folder).with_context(|| format!("making {}", folder.display()))?;
        let (copies, new) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let earlier = self.signed_list(&folder, copies.path()).with_context(|| {
            format!(
                "nothing was added to {}. Use the same key, restore the folder, or name an empty one",
                folder.display()
            )
        })?;
        let mut names = vec!["Packages".into(), "InRelease".into()];
        for package in packages {
            let name = package.file_name().context("a package has a name")?;
            fs::copy(package, new.path().join(name))?;
            names.insert(0, name.to_owned());
        }
        index(new.path())?;
        fs::write(new.path().join("Packages"), merged(&earlier, &fs::read_to_string(new.path().join("Packages"))?))?;
        self.sign(new.path())?;
        replace_file(&folder.join(EARLIER_LIST), earlier.as_bytes())?;
        for name in names {
            replace_file(&folder.join(&name), &fs::read(new.path().join(&name))?)?;
        }
        fs::remove_file(folder.join(EARLIER_LIST))?;
        replace_file(&folder.join("evenkeel.sources"), self.source(&folder)?.as_bytes())?;
        eprintln!("The fingerprint of the repository's key is {}", self.fingerprint()?);
        Ok(folder)
    }

    fn sign(&self, folder: &Path) -> Result<()> {
        let fields = ["Origin", "Label"].map(|field| format!("--option=APT::FTPArchive::Release::{field}=Evenkeel"));
        let release = tempfile::NamedTempFile::new()?;
        fs::write(&release, quiet(Command::new("apt-ftparchive").args(fields).arg("release").arg(folder))?)?;
        let sign = ["--local-user", self.key(), "--digest-algo", "SHA512", "--output", "-", "--clearsign"];
        Ok(fs::write(folder.join("InRelease"), quiet(self.gpg().args(sign).arg(release.path()))?)?)
    }

    /// Writes the checksums of a release's files, their signature, and the public key.
    pub fn sign_checksums(&self, folder: &Path) -> Result<()> {
        let sums = folder.join("SHA256SUMS");
        fs::write(&sums, quiet(Command::new("sh").args(["-c", "sha256sum evenkeel*"]).current_dir(folder))?)?;
        fs::write(folder.join("key.asc"), self.public_key()?)?;
        quiet(self.gpg().args(["--local-user", self.key(), "--yes", "--armor", "--detach-sign"]).arg(sums)).map(drop)
    }

    fn public_key(&self) -> Result<String> {
        quiet(self.gpg().args(["--armor", "--export", "--", self.key()]))
    }

    /// The file for apt's sources.
    fn source(&self, folder: &Path) -> Result<String> {
        let key = self.public_key()?;
        let key: Vec<&str> = key.lines().map(|line| if line.is_empty() { "." } else { line }).collect();
        let url = self.url.clone().unwrap_or_else(|| format!("file:{}", folder.display()).replace(' ', "%20"));
        Ok(format!("Types: deb\nURIs: {url}\nSuites: ./\nSigned-By:\n {}\n", key.join("\n ")))
    }
}

/// The entries of both lists. An entry has the hashes of its file, so apt refuses a file that was replaced.
fn merged(earlier: &str, new: &str) -> String {
    let field = |entry: &str, name: &str| entry.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
    let entries = |list: &str| -> Vec<String> {
        list.split("\n\n")
            .map(str::trim)
            .filter(|entry| !entry.is_empty())
            .map(|entry| format!("{entry}\n\n"))
            .collect()
    };
    let (mut all, new) = (entries(earlier), entries(new));
    all.retain(|entry| {
        let is_own = field(entry, "Package: ").is_some_and(|name| OWN_PACKAGES.contains(&name.as_str()));
        is_own && !new.iter().any(|other| field(other, "Filename: ") == field(entry, "Filename: "))
    });
    [all, new].concat().concat()
}

#[cfg(test)]
mod tests;
