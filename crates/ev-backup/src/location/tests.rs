//! Tests the parser with examples, and with texts that are put together from the pieces of locations.

use proptest::prelude::*;

use super::*;

fn canonical(text: &str) -> String {
    Location::parse(text).unwrap_or_else(|error| panic!("{text}: {error}")).to_string()
}

fn refusal(text: &str) -> LocationError {
    Location::parse(text).expect_err(text)
}

#[test]
fn canonical_texts_stay_as_they_are() {
    for text in [
        "/mnt/my nas/Büro",
        "sftp:ev@nas:/srv/@backup",
        "sftp:anna@example.org@Nas:backups",
        r"sftp:OFFICE\anna@nas:/srv",
        "sftp://ev@nas:23//srv/my%20vms",
        "sftp://ev@[fe80::1%25eth0]/backups",
        "s3:https://nas:9000/vms/pool",
        "rest:http://anna@[::1]:8000/a%2Fb/",
        "rest:http+unix:///run/rest.socket:/vms/",
        "nfs://nas/volume1/Büro",
        "smb://OFFICE%5Canna@nas:4450/backup$/vms",
    ] {
        assert_eq!(canonical(text), text);
    }
}

#[test]
fn foreign_spellings_with_one_meaning_work() {
    for (typed, ours) in [
        (" \"/mnt//nas/./old/../vms/\" \n", "/mnt/nas/vms"),
        ("file:///mnt/my%20nas", "/mnt/my nas"),
        ("ev@nas:/srv", "sftp:ev@nas:/srv"),
        ("SFTP://ev@nas//srv/", "sftp:ev@nas:/srv"),
        ("sftp://ev@nas/srv", "sftp:ev@nas:srv"),
        ("sftp:nas:", "sftp:nas:."),
        ("S3:HTTPS://NAS/Vms/", "s3:https://nas/Vms"),
        ("s3:s3.amazonaws.com/vms/100%", "s3:https://s3.amazonaws.com/vms/100%25"),
        ("s3://nas:9000/vms", "s3:https://nas:9000/vms"),
        ("rest:https://nas", "rest:https://nas/"),
        ("NFS://nas:/volume1/vms/", "nfs://nas/volume1/vms"),
        (r"\\NAS\backup\my vms\", "smb://nas/backup/my%20vms"),
        (r"'cifs://OFFICE\anna@nas/backup'", "smb://OFFICE%5Canna@nas/backup"),
    ] {
        assert_eq!(canonical(typed), ours);
    }
}

#[test]
fn foreign_spellings_with_two_meanings_are_answered_with_ours() {
    for (typed, meanings) in [
        ("nas:/volume1/vms", ["nfs://nas/volume1/vms", "sftp:USER@nas:/volume1/vms"]),
        ("//nas/backup", ["smb://nas/backup", "/nas/backup"]),
        ("ssh://ev@nas:23/srv", ["sftp://ev@nas:23//srv", "sftp://ev@nas:23/srv"]),
        ("sftp:ev@nas:23:/srv", ["sftp://ev@nas:23//srv", "sftp://ev@nas/23:/srv"]),
        ("https://nas/vms", ["s3:https://nas/vms", "rest:https://nas/vms/"]),
        ("s3://vms/pool", ["s3:https://s3.amazonaws.com/vms/pool", "s3:https://vms/pool"]),
    ] {
        let hint = refusal(typed).hint();
        assert!(meanings.iter().all(|text| hint.contains(&format!(" {text} for "))), "{hint}");
        assert_eq!(meanings.map(canonical), meanings);
    }
}

#[test]
fn each_bad_part_is_named() {
    use LocationError::*;
    for (text, error) in [
        ("", Unknown),
        ("nas/backups", Unknown),
        (r"Z:\backups", Unknown),
        ("rclone:remote:vms", Unknown),
        ("/a\nb", ControlCharacter),
        ("smb://a%0Apassword=b@nas/backup", ControlCharacter),
        ("sftp://[-V]//x", Host(Kind::Sftp)),
        ("sftp:ev@-V:/x", Host(Kind::Sftp)),
        ("sftp://%2DV@nas//x", User(Kind::Sftp)),
        ("sftp:$(id)@nas:/x", User(Kind::Sftp)),
        ("sftp:ev@nas", Form(Kind::Sftp)),
        ("sftp:ev@nas:~/vms", Tilde),
        ("s3:https://nas/", Path(Kind::S3)),
        ("rest:nas/vms", Form(Kind::Rest)),
        ("rest:https://nas:65536/", Port(Kind::Rest)),
        ("rest:https://nas/?a", Query),
        ("nfs://nas", Path(Kind::Nfs)),
        ("nfs://root@nas/vms", User(Kind::Nfs)),
        ("nfs://nas,hard/vms", Host(Kind::Nfs)),
        ("smb://nas/backup/%2E%2E/x", Path(Kind::Smb)),
        ("smb://nas/backup,hard", Path(Kind::Smb)),
    ] {
        assert_eq!(refusal(text), error, "{text}");
    }
}

#[test]
fn odd_locations_of_release_0_2_keep_their_meaning() {
    for (stored, for_restic) in [
        ("//mnt/nas", "/mnt/nas"),
        ("s3://minio/vms", "s3:https://minio/vms"),
        ("s3:https://key@nas/vms?x", "s3:https://nas/vms"),
        ("sftp:ev@nas:23:/srv", "sftp://ev@nas/23:/srv"),
        ("sftp:ev@nas:vms@home", "sftp://ev@nas/vms%40home"),
        ("rest:http://anna@example.org:hush@nas/b", "rest:http://anna%40example.org:hush@nas/b/"),
    ] {
        assert!(Location::parse(stored).is_err(), "{stored}");
        let location = Location::parse_stored(stored).unwrap();
        assert_eq!(location.for_restic(None, None), for_restic);
        assert!(!format!("{location} {location:?}").contains("hush"));
    }
}

#[test]
fn a_location_tells_its_server_and_whether_it_lacks_tls() {
    let facts = |text| Location::parse(text).map(|it| (it.is_folder(), it.is_plain_http(), it.server())).unwrap();
    assert_eq!(facts("/mnt"), (true, false, None));
    assert_eq!(facts("nfs://nas/vms"), (false, false, Some("nas".to_owned())));
    assert_eq!(facts("rest:http://anna@[::1]:80/"), (false, true, Some("[::1]:80".to_owned())));
    assert_eq!(facts("s3:nas/vms"), (false, false, Some("nas".to_owned())));
}

const STARTS: [&str; 12] = [
    "",
    "//",
    r"\\",
    "sftp:",
    "sftp://",
    "ssh://",
    "s3://",
    "s3:http://",
    "rest:https://",
    "https://",
    "nfs://",
    "smb://",
];
const PIECES: [&str; 22] = [
    "nas", "Ü", "a.b", "23", "/", "/", "/", "@", ":", ":", "..", ".", "-", " ", "%", "%2F", "%40", "[::1]", "\\", "#",
    "~", "'",
];

fn texts() -> impl Strategy<Value = String> {
    let pieces = || prop::collection::vec(prop::sample::select(&PIECES[..]), 0..6);
    let servers = prop::sample::select(&["", "nas/", "ev@nas:", "nas:23/"][..]);
    (prop::sample::select(&STARTS[..]), pieces(), servers, pieces(), any::<bool>()).prop_map(
        |(start, before, server, after, has_before)| {
            format!("{start}{}{server}{}", if has_before { before.concat() } else { String::new() }, after.concat())
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_canonical_text_has_the_same_parts_and_none_is_an_option(text in texts()) {
        if let Ok(location) = Location::parse(&text) {
            prop_assert_eq!(Location::parse(&location.to_string()), Ok(location.clone()));
            prop_assert_eq!(Location::parse_stored(&location.to_string()), Ok(location.clone()));
            prop_assert!(!location.host().starts_with('-') && !location.host().contains([' ', ',', '/', '@']));
            prop_assert!(location.kind() != Kind::Sftp || !location.user().unwrap_or_default().starts_with('-'));
        }
    }

    #[test]
    fn a_password_is_refused_and_never_repeated(
        start in prop::sample::select(&STARTS[..]),
        user in prop::sample::select(&["anna", "anna@example.org", r"OFFICE\anna"][..]),
        around in ("[a-z0-9/@:#?% ]{0,4}", "[a-z0-9/@:#?% ]{0,4}"),
    ) {
        let path = if start.ends_with("//") { "/vms" } else { ":/vms" };
        let text = format!("{start}{user}:{}hush{}@nas{path}", around.0, around.1);
        let error = Location::parse(&text).expect_err(&text);
        let said = format!("{error} {error:?} {}", error.hint());
        prop_assert!(!said.contains("hush"), "{}", said);
    }
}
