//! Runs the examples for Python and Ansible in `docs/user/api.md`, against a host that is not the pool master.

use ev_api::backup::BackupView;
use ev_api::host::HostView;
use ev_api::pool::TokenCreated;
use ev_tests::{Pool, TestLab, programs};

/// Calls each request that needs no argument, and those for uploads and receivers.
const MORE: &str = r#"
import importlib, io, json, re, uuid
from evenkeel.types import File
module = lambda name: importlib.import_module("evenkeel.api.default." + re.sub("(?<=.)([A-Z])", r"_\1", name).lower())
ask(module("SetReceiver"), name="ops", body=models.ReceiverSetType0.from_dict(
    {"way": "mail", "server": "127.0.0.1", "port": 9, "security": "tls", "from": "a@example.org", "to": "b@example.org"}))
assert ask(module("UploadImage"), id=str(uuid.uuid4()), host="h1", body=File(io.BytesIO(bytes(4096)))).host == "h1"
for path, routes in json.load(open("openapi.json"))["paths"].items():
    for verb, route in routes.items():
        request = module(route["operationId"])
        if verb == "get" and not route.get("parameters") and path != "/v1/session":
            assert ask(request) is not None, path
"#;

fn example(language: &str) -> String {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/user/api.md")).unwrap();
    page.split("```").find_map(|block| block.strip_prefix(language)).unwrap().to_owned()
}

#[test]
fn a_generated_client_and_a_play_of_the_manual_manage_vms() {
    let lab = TestLab::up(2, 1);
    let (pool, folder) = (Pool::create(&lab), lab.outside("clients"));
    pool.ok("h1", &["backup-target-add", "nas", lab.outside("backups").to_str().unwrap()]);
    let token: TokenCreated = pool.json("h1", &["token-create", "--role", "administrator"]);
    let other = pool.json::<Vec<HostView>>("h1", &["host-list"]).into_iter().find(|host| !host.master).unwrap();
    let shown: serde_json::Value = pool.json("h1", &["pool-show"]);
    std::fs::write(folder.join("evenkeel.pem"), shown["authority_certificate"].as_str().unwrap()).unwrap();
    std::fs::write(folder.join("example.py"), example("python") + MORE).unwrap();
    std::fs::write(folder.join("play.yml"), example("yaml")).unwrap();
    let run = |script: &str| {
        let mut shell = lab.command("q1", "sh").unwrap();
        shell
            .current_dir(&folder)
            .env("EVENKEEL_TOKEN", &token.token)
            .env("ANSIBLE_HOME", &folder)
            .env("LC_ALL", "C.UTF-8");
        shell.env("EVENKEEL_URL", format!("https://{}", other.api_address)).env("no_proxy", "*");
        let script = format!("PATH=$0:$PATH; {script}");
        let output = shell.args(["-ec", &script]).arg(programs().with_file_name("python/bin")).output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}: {said}");
        said.into_owned()
    };
    assert!(run("ansible-playbook play.yml").contains("changed=2"));
    assert!(run("ansible-playbook play.yml").contains("changed=0"));
    assert_eq!(pool.vm("h1", "web01").level, 2);

    run("curl --silent --cacert evenkeel.pem --remote-name $EVENKEEL_URL/v1/openapi.json");
    let said = run("openapi-python-client generate --path openapi.json --meta none --output-path evenkeel");
    assert!(said.lines().filter(|line| line.contains("WARNING")).all(|line| line.contains("/v1/stream")), "{said}");
    run("python3 example.py");
    assert_eq!(pool.json::<Vec<BackupView>>("h1", &["backup-list"])[0].vm, "test01");
    assert!(pool.ok("h1", &["vm-list", "--deleted"]).contains("test01"));
}
