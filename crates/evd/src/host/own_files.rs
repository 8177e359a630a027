//! Tells this host's working files on the storage from those of other hosts, so that `evd` deletes only its own.
//!
//! The storage of another host or pool can be mounted by mistake. Its uploads and exports look like those of this host. Therefore the path of such files
//! contains an identity. This host keeps the identity outside of the storage, in `<state>/own-files`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use ev_storage::durable;
use uuid::Uuid;

/// The identity in the paths of this host's working files. It is made at the first start.
///
/// # Errors
/// The state folder can't be read or written.
pub fn identity(state_dir: &Path) -> io::Result<Uuid> {
    let path = state_dir.join("own-files");
    match fs::read(&path) {
        Ok(text) => {
            if let Ok(id) = Uuid::try_parse_ascii(&text) {
                return Ok(id);
            }
            tracing::warn!(path = %path.display(), "this file is damaged and gets new content; earlier uploads and exports stay on the storage");
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let id = Uuid::new_v4();
    durable::replace(&path, id.to_string().as_bytes())?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_keeps_an_identity_of_its_own() {
        let [one, other] = [(), ()].map(|()| tempfile::tempdir().unwrap());
        let id = identity(one.path()).unwrap();
        assert_eq!(identity(one.path()).unwrap(), id);
        assert_ne!(identity(other.path()).unwrap(), id);
        fs::write(one.path().join("own-files"), b"rubbish").unwrap();
        let new = identity(one.path()).unwrap();
        assert_ne!(new, id);
        assert_eq!(identity(one.path()).unwrap(), new);
    }
}
