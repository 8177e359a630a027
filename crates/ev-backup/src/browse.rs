//! The questions that `evd` asks about the files in a backup, and their answers.
//!
//! Both are files of JSON in the mailbox of [`crate::order::Work::Browse`]. An answer stays, so a request can be repeated.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

const QUESTION: &str = "question";
const ANSWER: &str = "answer";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Question {
    FileSystems,
    /// `offset`: the number of entries to leave out.
    Folder {
        file_system: Option<String>,
        path: String,
        offset: usize,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Listing {
    FileSystems {
        all: Vec<FileSystem>,
        /// Why the installed system could not be read.
        places_unknown: Option<String>,
    },
    /// Some entries of a folder, sorted by name, and the number of all.
    Folder { entries: Vec<Entry>, total: usize },
    /// Why this question has no answer. Other questions still can have one.
    Unreadable(String),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FileSystem {
    pub device: String,
    /// Such as `ntfs`.
    pub kind: String,
    pub label: String,
    /// Where the guest has it, such as `/var` or `D:`.
    pub place: Option<String>,
    pub size_bytes: Option<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    /// `None`: it could not be read.
    pub status: Option<Status>,
}

/// As `stat` returns it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Status {
    pub mode: u32,
    pub uid: u64,
    pub gid: u64,
    pub size_bytes: u64,
    pub changed_unix_s: u64,
}

/// The reader sees either the whole file or none.
fn post(path: &Path, content: &impl Serialize) -> io::Result<()> {
    let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
    fs::write(&file, serde_json::to_vec(content)?)?;
    Ok(file.persist(path).map(drop)?)
}

impl Question {
    fn path(&self, mailbox: &Path, ending: &str) -> io::Result<PathBuf> {
        Ok(mailbox.join(format!("{}.{ending}", blake3::hash(&serde_json::to_vec(self)?))))
    }

    /// `None`: ask again later.
    ///
    /// # Errors
    /// The mailbox can't be used.
    pub fn ask(&self, mailbox: &Path) -> io::Result<Option<Listing>> {
        if let Ok(answer) = fs::read(self.path(mailbox, ANSWER)?) {
            return Ok(Some(serde_json::from_slice(&answer)?));
        }
        match post(&self.path(mailbox, QUESTION)?, self) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(None),
        }
    }

    /// Answers the questions that wait.
    ///
    /// # Errors
    /// The mailbox can't be used, or `answer` has failed.
    pub fn answer_all(mailbox: &Path, mut answer: impl FnMut(Self) -> io::Result<Listing>) -> io::Result<()> {
        for entry in fs::read_dir(mailbox)? {
            let path = entry?.path();
            if path.extension().is_some_and(|ending| ending == QUESTION) {
                post(&path.with_extension(ANSWER), &answer(serde_json::from_slice(&fs::read(&path)?)?)?)?;
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}
