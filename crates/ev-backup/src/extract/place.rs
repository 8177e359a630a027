//! Reads a path in the guest, as Linux or Windows writes it.

use std::io;
use std::path::{Component, Path, PathBuf};

pub struct GuestPath {
    /// Such as `D:`.
    pub drive: Option<String>,
    /// From the root of the drive or of the system. It begins with a slash.
    pub path: String,
}

impl GuestPath {
    pub fn parse(typed: &str) -> io::Result<Self> {
        // Windows copies a path with quotes around it.
        let bare = typed.trim().trim_matches('"');
        let (drive, path) = match bare.as_bytes() {
            [letter, b':', ..] if letter.is_ascii_alphabetic() => {
                (Some(bare[..2].to_uppercase()), format!("/{}", bare[2..].replace('\\', "/")))
            }
            _ => (None, typed.trim_start().to_owned()),
        };
        let parts = Path::new(&path).components();
        if !path.starts_with('/') || path.contains('\0') || parts.clone().any(|part| part == Component::ParentDir) {
            return Err(io::Error::other(format!(
                r"{typed:?} must be a full path in the guest, such as /etc/hosts or D:\Data"
            )));
        }
        Ok(Self { drive, path: parts.collect::<PathBuf>().to_string_lossy().into_owned() })
    }

    /// Its name in a tar file. Drives other than C: get a folder, so that their names do not collide.
    pub fn in_archive(&self) -> PathBuf {
        Path::new(self.drive.as_deref().filter(|drive| *drive != "C:").map_or("", |drive| &drive[..1]))
            .join(&self.path[1..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_linux_and_windows_are_read_and_none_leaves_the_archive() {
        let read = |typed| GuestPath::parse(typed).map(|path| path.in_archive()).ok();
        let typed = ["//etc/./hosts", r"c:\Users\", r#""D:\Daten\ä.xlsx" "#, r"/a\b "];
        assert_eq!(typed.map(read), ["etc/hosts", "Users", "D/Daten/ä.xlsx", r"a\b "].map(|path| Some(path.into())));
        assert!(["", "etc", "/a/../..", r"C:\..", "/a\0"].into_iter().all(|typed| read(typed).is_none()));
    }
}
