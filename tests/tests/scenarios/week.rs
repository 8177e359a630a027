//! An administrator's first week, in the console alone.

use std::process::Stdio;

use ev_tests::{Pool, TestLab, programs, use_console};

#[test]
fn a_person_installs_debian_protects_it_and_gets_a_file_back() {
    let lab = TestLab::up(2, 1);
    let (pool, folder, cd) = (Pool::create(&lab), lab.outside("week"), programs().with_file_name("guests/debian-cd"));
    ["h1", "h2"].into_iter().for_each(|host| crate::backups::lend_kernel(&lab, host));
    std::fs::copy(cd.join("debian.iso"), folder.join("debian.iso")).unwrap();
    std::fs::write(folder.join("installer.log"), "").unwrap();
    let mut mirror = lab.command("client", "node").unwrap();
    mirror.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../console/e2e/mirror.js")).arg(cd.join("mirror"));
    let mut mirror = mirror.arg(folder.join("installer.log")).stdin(Stdio::piped()).spawn().unwrap();
    use_console(&lab, "q1", pool, "anna@example.org", "week.js", folder.to_str().unwrap());
    assert!(mirror.wait().unwrap().success());
}
