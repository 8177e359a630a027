//! Shows files to restic as folders of parts, through FUSE. Each read returns the file's real data, whatever the stamps say.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner, OpenFlags,
    ReplyAttr, ReplyData, ReplyDirectory, ReplyEntry, ReplyOpen, Request,
};

use crate::manifest::{Manifest, PART_BYTES, PARTS_PER_FOLDER, Stored, length};
use crate::source::Source;
use crate::watchdog;

/// The names in a backup that are not those of its files.
pub const RESERVED: [&str; 3] = ["vm.json", "zero", "zeros"];
/// How long the kernel may cache an answer. The view never changes.
const VALID: Duration = Duration::from_secs(3600);

enum Node {
    /// Sorted by name.
    Folder(Vec<(String, INodeNo)>),
    Link(&'static str),
    Bytes {
        data: Vec<u8>,
        stamp: u32,
    },
    Part {
        file: Arc<str>,
        number: u64,
        bytes: u64,
        stamp: u32,
    },
}

pub struct View {
    /// The first one is the root, whose inode is 1.
    nodes: Vec<Node>,
    source: Arc<Mutex<Source>>,
}

impl View {
    pub fn new(manifest: &Manifest, source: Arc<Mutex<Source>>) -> Self {
        let mut view = Self { nodes: vec![Node::Folder(Vec::new())], source };
        let zeros = (0..PARTS_PER_FOLDER).map(|place| (format!("{place:03}"), view.add(Node::Link("../zero"))));
        let fixed = [
            Node::Bytes { data: manifest.description.clone().into_bytes(), stamp: manifest.stamp },
            Node::Bytes { data: vec![0; index(PART_BYTES)], stamp: 0 },
            Node::Folder(zeros.collect()),
        ];
        let mut root: BTreeMap<_, _> =
            RESERVED.into_iter().zip(fixed).map(|(name, node)| (name.to_owned(), view.add(node))).collect();
        for (name, stored) in &manifest.files {
            root.insert(name.clone(), view.add_file(&name.as_str().into(), stored));
        }
        view.nodes[0] = Node::Folder(root.into_iter().collect());
        view
    }

    /// The sum of the sizes of all ordinary files.
    pub fn bytes(manifest: &Manifest) -> u64 {
        let parts: u64 = manifest.files.values().map(Stored::data_bytes).sum();
        parts + PART_BYTES + length(manifest.description.as_bytes())
    }

    fn add(&mut self, node: Node) -> INodeNo {
        self.nodes.push(node);
        INodeNo(self.nodes.len().try_into().expect("a length has at most 64 bits"))
    }

    fn add_file(&mut self, file: &Arc<str>, stored: &Stored) -> INodeNo {
        let count = stored.bytes.div_ceil(PART_BYTES).max(1);
        let mut folders = Vec::new();
        for folder in 0..count.div_ceil(PARTS_PER_FOLDER) {
            let numbers = folder * PARTS_PER_FOLDER..count.min((folder + 1) * PARTS_PER_FOLDER);
            let is_hole = stored.parts.range(numbers.clone()).next().is_none();
            let entries = numbers.map(|number| {
                let bytes = stored.part_bytes(number);
                let node = match stored.parts.get(&number) {
                    Some(part) => Node::Part { file: file.clone(), number, bytes, stamp: part.stamp },
                    None => Node::Link("../../zero"),
                };
                (format!("{:03}", number % PARTS_PER_FOLDER), self.add(node))
            });
            let node = if is_hole { Node::Link("../zeros") } else { Node::Folder(entries.collect()) };
            folders.push((format!("{folder:06}"), self.add(node)));
        }
        self.add(Node::Folder(folders))
    }

    fn node(&self, inode: INodeNo) -> &Node {
        watchdog::beat();
        &self.nodes[index(inode.0 - 1)]
    }

    fn attributes(&self, ino: INodeNo) -> FileAttr {
        let (kind, perm, size, stamp) = match self.node(ino) {
            Node::Folder(_) => (FileType::Directory, 0o700, 0, 0),
            Node::Link(to) => (FileType::Symlink, 0o777, length(to.as_bytes()), 0),
            Node::Bytes { data, stamp } => (FileType::RegularFile, 0o600, length(data), *stamp),
            Node::Part { bytes, stamp, .. } => (FileType::RegularFile, 0o600, *bytes, *stamp),
        };
        attributes(ino, kind, perm, size, UNIX_EPOCH + Duration::from_secs(stamp.into()))
    }
}

pub fn index(number: u64) -> usize {
    number.try_into().expect("hosts have 64 bits")
}

fn slice(data: &[u8], offset: u64, bytes: u32) -> &[u8] {
    let rest = data.get(index(offset)..).unwrap_or_default();
    &rest[..rest.len().min(index(bytes.into()))]
}

/// The attributes of a file that root owns.
pub fn attributes(ino: INodeNo, kind: FileType, perm: u16, size: u64, time: SystemTime) -> FileAttr {
    let [atime, mtime, ctime, crtime] = [time; 4];
    let (blocks, nlink, blksize, [uid, gid, rdev, flags]) = (size.div_ceil(512), 1, 4096, [0; 4]);
    FileAttr { ino, size, blocks, atime, mtime, ctime, crtime, kind, perm, nlink, uid, gid, rdev, flags, blksize }
}

impl Filesystem for View {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let Node::Folder(entries) = self.node(parent) else { return reply.error(Errno::ENOTDIR) };
        match entries.binary_search_by_key(&name, |(name, _)| OsStr::new(name)) {
            Ok(place) => reply.entry(&VALID, &self.attributes(entries[place].1), Generation(0)),
            Err(_) => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&VALID, &self.attributes(inode));
    }

    fn readlink(&self, _: &Request, inode: INodeNo, reply: ReplyData) {
        let Node::Link(to) = self.node(inode) else { return reply.error(Errno::EINVAL) };
        reply.data(to.as_bytes());
    }

    fn readdir(&self, _: &Request, inode: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let Node::Folder(entries) = self.node(inode) else { return reply.error(Errno::ENOTDIR) };
        for ((name, inode), next) in entries.iter().zip(1..).skip(index(offset)) {
            if reply.add(*inode, next, self.attributes(*inode).kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO);
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        wanted: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.node(inode) {
            Node::Bytes { data, .. } => reply.data(slice(data, offset, wanted)),
            Node::Part { bytes, .. } if offset >= *bytes => reply.data(&[]),
            Node::Part { file, number, .. } => match Source::lock(&self.source).serve(file, *number) {
                Some(data) => reply.data(slice(data, offset, wanted)),
                None => reply.error(Errno::EIO),
            },
            Node::Folder(_) | Node::Link(_) => reply.error(Errno::EINVAL),
        }
    }
}
