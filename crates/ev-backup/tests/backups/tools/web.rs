//! Tries the region, the virtual-host style, proxies and the system's certificates.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use ev_backup::order::{Order, Work};

use super::{SECRET, serve, unpacked};
use crate::place::{Place, Running, path, shell, wait_until, with_place};

/// Go uses no proxy for an address of loopback, so the servers get names.
fn name_servers() {
    shell("echo '127.0.0.1 nas.test backups.nas.test' >hosts; mount --bind hosts /etc/hosts");
}

fn start_proxy() -> Running {
    shell(
        "printf 'Listen 127.0.0.1\\nPort 3128\\nBasicAuth anna hush\\nLogLevel Connect\\nLogFile \"proxy.log\"\\n' >proxy.conf",
    );
    let proxy = Running(Command::new("tinyproxy").args(["-d", "-c", "proxy.conf"]).spawn().unwrap());
    wait_until(|| TcpStream::connect("127.0.0.1:3128").is_ok());
    proxy
}

fn open_with(place: &Place, variables: &[(&str, &str)]) -> Running {
    let work = Work::Open { create: false };
    let order = Order { target: place.target.clone(), cache: path("cache"), stall_s: place.stall_s, work };
    let mut command = Command::new(env!("CARGO_BIN_EXE_ev-backup"));
    command.env_clear().env("EVENKEEL_BACKUP_NICE", "0").envs(variables.iter().copied());
    let running = Running(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    writeln!(running.0.stdin.as_ref().unwrap(), "{}", serde_json::json!(order)).unwrap();
    running
}

fn use_s3(place: &mut Place) {
    place.target.location = "s3:http://nas.test:8000/backups".to_owned();
    (place.target.user, place.target.secret) = (Some("user".to_owned()), Some(SECRET.to_owned()));
}

#[test]
fn requests_to_s3_have_the_region_of_the_target_or_else_that_of_the_environment() {
    with_place(|mut place| {
        name_servers();
        use_s3(&mut place);
        for (region, expected) in [(None, "/of-evd/s3/"), (Some("of-target"), "/of-target/s3/")] {
            let server = TcpListener::bind("127.0.0.1:0").unwrap();
            place.target.location = format!("s3:http://nas.test:{}/backups", server.local_addr().unwrap().port());
            place.target.region = region.map(str::to_owned);
            let _running = open_with(&place, &[("AWS_DEFAULT_REGION", "of-evd")]);
            let lines = BufReader::new(server.accept().unwrap().0).lines().map(Result::unwrap);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            assert!(request.contains(expected), "{request}");
        }
    });
}

#[test]
fn an_s3_server_with_virtual_hosts_is_reached_through_a_proxy() {
    with_place(|mut place| {
        name_servers();
        shell("mkdir buckets");
        let _proxy = start_proxy();
        let _server = serve(&format!(
            "'{}' serve s3 --addr 127.0.0.1:8000 --force-path-style=false --auth-key 'user,{SECRET}' buckets",
            unpacked("s3-server/bin/rclone")
        ));
        shell(&format!("{} repository '{}'", crate::place::craft("buckets/backups"), place.target.key));
        use_s3(&mut place);
        (place.target.region, place.target.is_virtual_host) = (Some("eu-test-1".to_owned()), true);
        place.target.proxy = Some("http://anna:hush@127.0.0.1:3128".to_owned());
        place.write(0, 1000);
        place.store().unwrap();
        place.restore(0).unwrap();
        shell("grep -q 'PUT http://backups.nas.test:8000/data/' proxy.log");
    });
}

#[test]
fn a_rest_server_with_a_certificate_of_the_system_is_reached_through_each_kind_of_proxy() {
    with_place(|mut place| {
        name_servers();
        place.create();
        shell(
            "mkdir certs; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \
             -addext subjectAltName=DNS:nas.test -keyout key -out certs/ca-certificates.crt",
        );
        let _proxy = start_proxy();
        let rclone = unpacked("backup-servers/usr/bin/rclone");
        let options = "--addr 127.0.0.1:8000 --cert certs/ca-certificates.crt --key key";
        let _server = serve(&format!("'{rclone}' serve restic {options} repository"));
        shell("mount --bind certs /etc/ssl/certs");
        place.target.location = "rest:https://nas.test:8000".to_owned();
        let uses_proxy = |place: &Place, variables: &[(&str, &str)]| {
            let count = || shell("grep -c 'CONNECT nas.test:8000' proxy.log || true");
            let before = count();
            open_with(place, variables).outcome().unwrap();
            count() != before
        };
        let proxy = "http://anna:hush@127.0.0.1:3128";
        assert!(!uses_proxy(&place, &[]));
        assert!(uses_proxy(&place, &[("https_proxy", proxy)]));
        assert!(!uses_proxy(&place, &[("https_proxy", proxy), ("NO_PROXY", "nas.test")]));
        place.target.proxy = Some(proxy.to_owned());
        assert!(uses_proxy(&place, &[("HTTPS_PROXY", "http://127.0.0.1:9"), ("NO_PROXY", "nas.test")]));
        place.target.proxy = Some("http://anna:mistaken@127.0.0.1:3128".to_owned());
        assert!(!open_with(&place, &[]).outcome().unwrap_err().text.contains("mistaken"));
    });
}
