//! What a removed host knows opens nothing, and the hosts that stay notice nothing of their new keys.

use ev_api::client::ClientError;
use ev_api::host::{HostRemove, HostState, HostView};
use ev_api::routes::{ListHosts, RemoveHost, RenewKeys, ShowPool};
use ev_core::ids::MemberId;
use ev_wire::frame::{Frame, FrameKind};
use ev_wire::identity::{
    Identity, Peer, PoolAuthority, Role, fingerprint_of_pem, new_key_and_request, server_name, sign_request,
};
use ev_wire::stream::{read_frame, write_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::harness::{Host, eventually};

const API: u16 = 7411;
const PEERS: u16 = 7412;

/// Whether a host answers somebody who shows this certificate.
async fn answers(host: &Host, port: u16, identity: &Identity) -> bool {
    let stream = TcpStream::connect((host.address, port)).await.unwrap();
    let connector = TlsConnector::from(identity.client_config());
    let Ok(mut stream) = connector.connect(server_name(identity.peer().pool), stream).await else { return false };
    // The host looks at the certificate after the client has finished its handshake.
    if port == PEERS {
        return write_frame(&mut stream, &Frame::empty(FrameKind::PING)).await.is_ok()
            && matches!(read_frame(&mut stream).await, Ok(Some(_)));
    }
    let request = b"GET /v1/local/status HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n";
    let mut answer = Vec::new();
    let _ = stream.write_all(request).await.and(stream.read_to_end(&mut answer).await.map(|_| ()));
    answer.starts_with(b"HTTP/1.1 200")
}

fn paper(host: &Host, name: &str) -> String {
    std::fs::read_to_string(host.state().join("pool").join(name)).unwrap()
}

/// A certificate for any member. Somebody who has this host's disk can make it.
fn forged(host: &Host, member: u64) -> Identity {
    let authority = PoolAuthority::from_pem(&paper(host, "authority.pem"), &paper(host, "authority.key")).unwrap();
    let key = new_key_and_request().unwrap();
    let peer = Peer { pool: authority.pool(), member: MemberId(member), role: Role::Host };
    let certificate = sign_request(&authority, &key.request_pem, peer, "host", &[]).unwrap();
    Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap()
}

async fn wait_until_all_are_online(host: &Host, count: usize) {
    let online = async || {
        let hosts = host.local().ask(ListHosts {}).await.ok()?;
        let is_well = |host: &HostView| {
            host.state == HostState::Online && !host.troubles.iter().any(|trouble| trouble.contains("keys"))
        };
        (hosts.len() == count && hosts.iter().all(is_well)).then_some(())
    };
    eventually("all hosts to be online", online).await;
}

#[tokio::test]
async fn the_keys_of_a_removed_host_open_nothing() {
    let (one, mut two, three) = (Host::start(1), Host::start(2), Host::start(3));
    let created = one.create_pool().await;
    two.join(&one.token().await).await.unwrap();
    three.join(&one.token().await).await.unwrap();
    let [certificate, key, authority] = ["host.pem", "host.key", "authority.pem"].map(|name| paper(&two, name));
    let own = Identity::from_pem(&certificate, &key, &authority).unwrap();
    assert!(answers(&one, API, &own).await && answers(&one, PEERS, &own).await, "it is a member");
    let forged = [1, 3, 9].map(|member| forged(&two, member));

    two.kill();
    let removal = RemoveHost { host: "host2".to_owned(), how: HostRemove { force: true } };
    one.local().ask(removal).await.unwrap();
    let fingerprint = |host: &Host| fingerprint_of_pem(&paper(host, "authority.pem")).unwrap();
    let old = fingerprint_of_pem(&created.authority_certificate).unwrap();
    for host in [&one, &three] {
        // The host writes the new keys to its disk first, and says so when it uses them.
        let uses_new_keys = || fingerprint(host) != old && host.log().contains("this host uses the pool's new keys");
        eventually("new keys", async || uses_new_keys().then_some(())).await;
        for identity in &forged {
            for port in [API, PEERS] {
                assert!(!answers(host, port, identity).await, "{:?} on {port} of {}", identity.peer(), host.name);
            }
        }
        assert!(!answers(host, API, &own).await, "it was removed");
    }
    assert_eq!(fingerprint(&one), fingerprint(&three));
    let with_old_token = one.remote(&created.token).ask(ShowPool {}).await;
    assert!(matches!(with_old_token, Err(ClientError::NotThisPool { .. })), "{with_old_token:?}");

    // The removed host is told so when it is back, and can join again.
    two.restart();
    eventually("the removed host to forget the pool", async || (!two.state().join("pool").exists()).then_some(()))
        .await;
    two.join(&one.token().await).await.unwrap();
    wait_until_all_are_online(&three, 3).await;
}

#[tokio::test]
async fn a_host_that_was_away_gets_the_pools_new_keys_when_it_is_back() {
    let (one, mut two, mut three) = (Host::start(1), Host::start(2), Host::start(3));
    one.create_pool().await;
    two.join(&one.token().await).await.unwrap();
    three.join(&one.token().await).await.unwrap();
    three.kill();
    let notes = one.local().ask(RenewKeys {}).await.unwrap().notes;
    assert!(notes.iter().any(|note| note.contains("host3 gets the new keys when it answers again")), "{notes:?}");
    one.local().ask(RenewKeys {}).await.unwrap();
    three.restart();
    let all_have_the_same = async || {
        let [one, two, three] = [&one, &two, &three].map(|host| paper(host, "authority.pem"));
        (one == two && one == three).then_some(())
    };
    eventually("the same keys everywhere", all_have_the_same).await;
    two.restart();
    three.restart();
    wait_until_all_are_online(&one, 3).await;
}
