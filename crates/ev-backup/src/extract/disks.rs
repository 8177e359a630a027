//! Shows the disks of a backup as the files `0`, `1` and so on, through FUSE. Another thread answers the reads.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::mpsc::Sender;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use fuser::{
    BackgroundSession, Errno, FileAttr, FileHandle, FileType, Filesystem, Generation, INodeNo, LockOwner, MountOption,
    OpenFlags, ReplyAttr, ReplyData, ReplyEntry, Request, Session, SessionACL,
};

const FIRST_INODE: u64 = 2;
/// How long the kernel may cache an answer. The disks never change.
const VALID: Duration = Duration::from_secs(3600);

/// If it is dropped, the reader gets an I/O error.
pub struct Read {
    pub disk: usize,
    pub offset: u64,
    pub bytes: u32,
    pub reply: ReplyData,
}

struct Disks {
    sizes: Vec<u64>,
    reads: Sender<Read>,
}

/// Each user can read them, but only this program's children see the mount.
pub fn mount(folder: &Path, sizes: Vec<u64>, reads: Sender<Read>) -> io::Result<BackgroundSession> {
    fs::create_dir(folder)?;
    let mut config = fuser::Config::default();
    config.mount_options.push(MountOption::RO);
    config.acl = SessionACL::All;
    Session::new(Disks { sizes, reads }, folder, &config)?.spawn()
}

impl Disks {
    fn disk(&self, inode: INodeNo) -> Option<usize> {
        usize::try_from(inode.0.checked_sub(FIRST_INODE)?).ok().filter(|disk| *disk < self.sizes.len())
    }

    fn attributes(&self, ino: INodeNo) -> FileAttr {
        let (kind, perm, size) = self
            .disk(ino)
            .map_or((FileType::Directory, 0o555, 0), |disk| (FileType::RegularFile, 0o444, self.sizes[disk]));
        crate::view::attributes(ino, kind, perm, size, UNIX_EPOCH)
    }
}

impl Filesystem for Disks {
    fn lookup(&self, _: &Request, _: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let inode = name.to_string_lossy().parse::<u8>().ok().map(|disk| INodeNo(FIRST_INODE + u64::from(disk)));
        match inode.filter(|inode| self.disk(*inode).is_some()) {
            Some(inode) => reply.entry(&VALID, &self.attributes(inode), Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&VALID, &self.attributes(inode));
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        bytes: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let Some(disk) = self.disk(inode) else { return reply.error(Errno::EISDIR) };
        let _ = self.reads.send(Read { disk, offset, bytes, reply });
    }
}
