//! A client that is generated from the API's description compiles, and works with a real pool.

use std::path::Path;
use std::process::Command;

use crate::harness::Host;

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {said}");
    said.into_owned()
}

#[tokio::test]
async fn a_client_that_is_made_from_the_description_works() {
    let target = Path::new(env!("CARGO_BIN_EXE_evd")).ancestors().nth(2).unwrap();
    let (programs, source) = (target.join("typescript"), Path::new(env!("CARGO_MANIFEST_DIR")));
    assert!(programs.exists(), "{} is missing: run cargo xtask setup", programs.display());
    let folder = tempfile::tempdir().unwrap();
    for name in ["client.ts", "tsconfig.json", "package.json"] {
        std::fs::copy(source.join("tests/typescript").join(name), folder.path().join(name)).unwrap();
    }
    std::os::unix::fs::symlink(programs.join("node_modules"), folder.path().join("node_modules")).unwrap();
    let program = |name: &str| {
        let mut command = Command::new(programs.join("node_modules").join(name));
        command.current_dir(folder.path());
        command
    };
    // A field with a default may be left out of a request.
    let options = ["--output", "api.ts", "--default-non-nullable", "false"];
    run(program(".bin/openapi-typescript").arg(source.join("../ev-api/openapi.json")).args(options));
    // The generator needs TypeScript 5, which has a `tsc` too.
    run(&mut program("typescript-7/bin/tsc"));

    let host = Host::start(1);
    let pool = host.create_pool().await;
    std::fs::write(folder.path().join("authority.pem"), &pool.authority_certificate).unwrap();
    let mut node = Command::new("node");
    node.current_dir(folder.path()).env("NODE_EXTRA_CA_CERTS", "authority.pem").arg("client.ts");
    let said = run(node.arg(format!("https://{}", pool.address)).arg(&pool.token));
    assert!(said.contains("a generated client works"), "{said}");
}
