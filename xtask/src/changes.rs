//! Asks git which code has changed lately.

use std::path::Path;
use std::process::Command;

/// Whether these paths have changed in the last commit, in a commit that is not pushed yet, or since then. `true` if git can't tell.
pub fn touch(checkout: &Path, paths: &[String]) -> bool {
    let git = |arguments: &[&str], paths: &[String]| {
        let output = Command::new("git").args(arguments).args(paths).current_dir(checkout).output();
        output.ok().filter(|output| output.status.success()).map(|output| output.stdout)
    };
    let pushed = git(&["merge-base", "HEAD~1", "@{upstream}"], &[]).and_then(|hash| String::from_utf8(hash).ok());
    git(&["diff", "--quiet", pushed.as_deref().map_or("HEAD~1", str::trim), "--"], paths).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_counts_until_it_is_pushed_and_another_commit_follows() {
        let folder = tempfile::tempdir().unwrap();
        let after = |script: &str| {
            let commit =
                "commit() { echo >> $1; git add $1; git -c user.name=a -c user.email=a@localhost commit -qm $1; }";
            let mut shell = Command::new("sh");
            assert!(
                shell.args(["-ec", &format!("{commit}; {script}")]).current_dir(&folder).status().unwrap().success()
            );
            touch(folder.path(), &["core".to_owned()])
        };
        assert!(after("git init -q; commit core"), "git can't tell");
        assert!(!after("commit docs"));
        assert!(after("git branch pushed; git branch -qu pushed; commit core; commit docs"));
        assert!(!after("git branch -f pushed"));
        assert!(after("commit core; git branch -f pushed"));
    }
}
