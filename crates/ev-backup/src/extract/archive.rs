//! Copies the tar file that guestfish has written. The guest's file system may have taken over guestfish, so nothing in it is trusted.

use std::cell::Cell;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Component, Path, PathBuf};

use tar::{Archive, Builder, EntryType, Header};

/// The bits of a mode that the result keeps. With setuid or setgid, a guest's program would get rights where root unpacks it.
pub const KEPT_MODE: u32 = 0o1777;
/// Most bytes of headers that are read for one file. A header can announce a file name of many gigabytes.
const HEADERS_MAX_BYTES: u64 = 1 << 20;

/// Copies the files, folders and links of `input`, and puts `folder` before their names.
pub fn append_folder(archive: &mut Builder<impl Write>, folder: &Path, input: impl Read + Seek) -> io::Result<()> {
    let left_bytes = Cell::new(HEADERS_MAX_BYTES);
    for entry in Archive::new(Limited { input: BufReader::new(input), left_bytes: &left_bytes }).entries_with_seek()? {
        let mut entry = entry?;
        let (mut header, path) = (plain(entry.header())?, below(folder, &entry.path()?)?);
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        match header.entry_type() {
            EntryType::Regular => {
                header.set_size(entry.size());
                left_bytes.set(entry.size());
                archive.append_data(&mut header, path, &mut entry)?;
                if left_bytes.get() > 0 {
                    return Err(io::Error::other("the tar file of guestfish is cut short"));
                }
            }
            EntryType::Directory => archive.append_data(&mut header, path, io::empty())?,
            EntryType::Symlink => archive.append_link(&mut header, path, link)?,
            EntryType::Link => archive.append_link(&mut header, path, below(folder, &link)?)?,
            _ => {}
        }
        left_bytes.set(HEADERS_MAX_BYTES);
    }
    Ok(())
}

/// A new header without a size. A size that differs from the data would let data pass for the next header.
fn plain(old: &Header) -> io::Result<Header> {
    let mut header = Header::new_gnu();
    header.set_entry_type(old.entry_type());
    header.set_size(0);
    header.set_mode(old.mode()? & KEPT_MODE);
    header.set_uid(old.uid()?);
    header.set_gid(old.gid()?);
    header.set_mtime(old.mtime().unwrap_or_default());
    Ok(header)
}

fn below(folder: &Path, name: &Path) -> io::Result<PathBuf> {
    if !name.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
        return Err(io::Error::other("the tar file of guestfish has a name that leaves its folder"));
    }
    Ok(folder.join(name).components().collect())
}

/// Limits how much the `tar` library reads. The library would read a file name of any length into memory.
struct Limited<'a, R> {
    input: R,
    left_bytes: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        let left = u64::try_from(count).ok().and_then(|count| self.left_bytes.get().checked_sub(count));
        self.left_bytes.set(left.ok_or_else(|| io::Error::other("a header in the tar file of guestfish is too long"))?);
        Ok(count)
    }
}

impl<R: Seek> Seek for Limited<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.input.seek(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(kind: EntryType, bytes: usize) -> Header {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(bytes.try_into().unwrap());
        header.set_mode(0o6755);
        header.set_uid(7);
        header.set_gid(8);
        header
    }

    fn with_file(name: &str, data: &[u8]) -> Vec<u8> {
        let mut input = Builder::new(Vec::new());
        input.append_data(&mut header(EntryType::Regular, data.len()), name, data).unwrap();
        input.into_inner().unwrap()
    }

    fn copy(input: &[u8]) -> io::Result<Vec<u8>> {
        let mut output = Builder::new(Vec::new());
        append_folder(&mut output, Path::new("srv"), io::Cursor::new(input))?;
        output.into_inner()
    }

    #[test]
    fn a_large_file_with_a_long_name_is_copied_without_its_setuid_bits() {
        let (name, data) = ("n".repeat(4000), vec![1; 3 << 20]);
        let output = copy(&with_file(&name, &data)).unwrap();
        let mut archive = Archive::new(output.as_slice());
        let mut entry = archive.entries().unwrap().next().unwrap().unwrap();
        assert_eq!(entry.path().unwrap(), Path::new("srv").join(name));
        assert_eq!((entry.header().mode().unwrap(), entry.header().uid().unwrap()), (0o755, 7));
        assert!(io::read_to_string(&mut entry).unwrap().as_bytes() == data);
    }

    #[test]
    fn a_huge_name_a_cut_file_and_a_hard_link_to_the_outside_are_refused() {
        let mut with_link = Builder::new(Vec::new());
        with_link.append_link(&mut header(EntryType::Link, 0), "a", "/etc/shadow").unwrap();
        for (input, why) in [
            (with_file(&"n".repeat(2 << 20), b""), "too long"),
            (with_file("a", &[1; 2000])[..1024].to_vec(), "cut short"),
            (with_link.into_inner().unwrap(), "leaves its folder"),
        ] {
            assert!(copy(&input).map(drop).unwrap_err().to_string().contains(why), "{why}");
        }
    }
}
