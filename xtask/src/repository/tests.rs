//! A repository in a folder that others can write to, and what apt takes from it.

use super::*;
use crate::run::workspace;

struct Site {
    top: tempfile::TempDir,
    repository: Repository,
}

impl Site {
    fn new() -> Self {
        let top = tempfile::tempdir().unwrap();
        let (folder, trial_home) = (Some(top.path().join("www")), Some(top.path().join("key")));
        let repository = Repository { folder, trial_home, ..Repository::default() };
        repository.ensure_key().unwrap();
        Self { top, repository }
    }

    /// Builds an empty package into a folder.
    fn package(&self, folder: &str, name: &str, version: &str) -> PathBuf {
        let (root, folder) = (self.top.path().join("root"), self.top.path().join(folder));
        [root.join("DEBIAN"), folder.clone()].iter().for_each(|folder| fs::create_dir_all(folder).unwrap());
        let control =
            format!("Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: x\nDescription: x\n");
        fs::write(root.join("DEBIAN/control"), control).unwrap();
        let file = folder.join(format!("{name}_{version}_all.deb"));
        quiet(Command::new("dpkg-deb").args(["--nocheck", "--build"]).arg(root).arg(&file)).unwrap();
        file
    }

    fn add(&self, name: &str, version: &str) -> Result<PathBuf> {
        self.repository.add(&[self.package("built", name, version)])
    }

    fn listed(&self) -> Vec<String> {
        let list = fs::read_to_string(self.top.path().join("www/Packages")).unwrap();
        list.lines().filter_map(|line| line.strip_prefix("Filename: ./")).map(str::to_owned).collect()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ =
            quiet(Command::new("gpgconf").arg("--homedir").arg(self.repository.trial_home()).args(["--kill", "all"]));
    }
}

#[test]
fn packages_that_somebody_has_put_into_the_folder_are_not_signed() {
    let site = Site::new();
    site.add("evenkeel", "1").unwrap();
    site.package("www", "libc6", "99");
    site.package("www", "evenkeel", "99");
    site.add("evenkeel", "2").unwrap();
    let folder = site.add("evenkeel", "2").unwrap();
    assert_eq!(site.listed(), ["evenkeel_1_all.deb", "evenkeel_2_all.deb"]);
    index(&folder).unwrap();
    let refusal = format!("{:#}", site.add("evenkeel", "3").unwrap_err());
    assert!(refusal.contains("Packages was changed after it was signed"), "{refusal}");
}

#[test]
fn a_run_that_was_cut_off_before_the_signature_is_repeated() {
    let site = Site::new();
    let folder = site.add("evenkeel", "1").unwrap();
    // Nothing can replace a folder, so the run ends halfway. The list is then replaced as that run would have done.
    let blocked = folder.join("evenkeel_3_all.deb");
    fs::create_dir(&blocked).unwrap();
    site.add("evenkeel", "3").unwrap_err();
    fs::remove_dir(blocked).unwrap();
    fs::write(folder.join("Packages"), "Package: evenkeel\nFilename: ./evenkeel_3_all.deb\n").unwrap();
    site.add("evenkeel", "2").unwrap();
    assert_eq!(site.listed(), ["evenkeel_1_all.deb", "evenkeel_2_all.deb"]);
}

#[test]
fn apt_takes_only_our_packages_from_the_repository() {
    let site = Site::new();
    let built = [("evenkeel", "1"), ("libc6", "99")].map(|(name, version)| site.package("built", name, version));
    let folder = site.repository.add(&built).unwrap();
    fs::create_dir_all(site.top.path().join("lists/partial")).unwrap();
    let apt = |program: &str, arguments: &[&str]| {
        let options = [
            ("Dir::Etc::SourceList", PathBuf::from("/dev/null")),
            ("Dir::Etc::SourceParts", folder.clone()),
            ("Dir::Etc::Preferences", workspace().join("packaging/apt/evenkeel.pref")),
            ("Dir::State::Lists", site.top.path().join("lists")),
            ("Dir::State::Status", PathBuf::from("/dev/null")),
            ("Dir::Cache", site.top.path().to_owned()),
            ("APT::Sandbox::User", PathBuf::from("root")),
        ];
        let options = options.map(|(name, value)| format!("--option={name}={}", value.display()));
        quiet(Command::new(program).env("LC_ALL", "C").args(options).args(arguments)).unwrap()
    };
    apt("apt-get", &["--error-on=any", "update"]);
    assert!(apt("apt-cache", &["policy", "evenkeel"]).contains("Candidate: 1"));
    assert!(apt("apt-cache", &["policy", "libc6"]).contains("Candidate: (none)"));
}

#[test]
fn the_manuals_check_of_a_release_notices_a_changed_package_and_changed_checksums() {
    let (site, user) = (Site::new(), Site::new());
    let folder = site.package("built", "evenkeel", "1").parent().unwrap().to_owned();
    site.repository.sign_checksums(&folder).unwrap();
    let page = fs::read_to_string(workspace().join("docs/user/install.md")).unwrap();
    let check = page.lines().find(|line| line.starts_with("gpg --import")).unwrap();
    let after = |change: &str| {
        let mut shell = Command::new("sh");
        shell.env("GNUPGHOME", user.repository.trial_home()).env("LC_ALL", "C").current_dir(&folder);
        quiet(shell.args(["-c", &format!("{change}; {check}")])).map_err(|error| error.to_string())
    };
    assert_eq!(after("true").unwrap(), "evenkeel_1_all.deb: OK\n");
    assert!(after("echo >>evenkeel_1_all.deb").unwrap_err().contains("FAILED"));
    assert!(after("sha256sum *.deb >SHA256SUMS").unwrap_err().contains("BAD signature"));
}
