//! The location of a backup target. Its canonical text must have the same parts, and no part may look like an option.

use ev_backup::location::{Kind, Location};

pub fn run(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    if let Ok(stored) = Location::parse_stored(&text) {
        assert!(!stored.host().starts_with('-'));
        assert!(stored.kind() != Kind::Sftp || !stored.user().unwrap_or_default().starts_with('-'));
        assert!(!stored.for_restic(None, None).contains(char::is_control));
    }
    match Location::parse(&text) {
        Ok(location) => {
            assert_eq!(Location::parse(&location.to_string()).as_ref(), Ok(&location));
            assert_eq!(Location::parse_stored(&location.to_string()), Ok(location));
            true
        }
        Err(error) => {
            assert!(!format!("{error} {}", error.hint()).contains(char::is_control));
            false
        }
    }
}

/// One location of each form.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "/mnt/nas/../vms",
        "file:///mnt/my%20nas",
        "sftp:anna@example.org@nas:/srv",
        "sftp://ev@[fe80::1%25eth0]:23//srv",
        "s3:https://nas:9000/vms/pool",
        "s3://s3.example.org/vms",
        "rest:http://anna@nas:8000/vms",
        "rest:http+unix:///run/rest.socket:/vms",
        "nfs://nas:/volume1/vms",
        "'smb://OFFICE\\anna@nas/backup/vms'",
        "\\\\nas\\backup\\vms",
    ];
    texts.map(Vec::from).into()
}
