//! Joins the chunks of a file, and unpacks it if it is compressed. The program that unpacks is confined like `qemu-img`.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::kind::{self, Looks};
use crate::room::Room;
use crate::text::shown;
use crate::tool::{Job, read_text};
use crate::{HEAD_BYTES, ImageError, ImageTool, Refusal, Source};

/// Bytes that are read at once.
const BUFFER_BYTES: usize = 1 << 20;
/// A block of only zeroes stays a hole.
const ZEROES: [u8; 4096] = [0; 4096];
/// How often progress is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// `gzip` ends with this code when unknown data follows the part that it has unpacked. That data can be a signature,
/// or the rest of the disk behind a damaged header. Zeroes at the end cause no warning.
const GZIP_WARNING: i32 = 2;
/// OpenWrt appends a signature to its gzip files. The signature ends with a trailer that begins with this mark.
const OPENWRT_MAGIC: &[u8] = b"FWx0";
const OPENWRT_TRAILER_BYTES: u64 = 16;

/// Is told how many bytes of a step are done, and how many it has.
pub(crate) type Progress<'a> = &'a (dyn Fn(u64, u64) + Send + Sync);

/// A new file that takes no room for zeroes, and leaves the storage its reserve.
pub(crate) struct Output {
    file: File,
    path: PathBuf,
}

impl Output {
    pub(crate) fn create(path: &Path) -> Result<Self, ImageError> {
        let file = File::options().write(true).create(true).truncate(false).open(path);
        Ok(Self { file: file.map_err(|source| ImageError::Write { path: path.into(), source })?, path: path.into() })
    }

    fn failed(&self, source: io::Error) -> ImageError {
        ImageError::Write { path: self.path.clone(), source }
    }

    pub(crate) fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), ImageError> {
        let room = Room::around(&self.file).map_err(|error| self.failed(error))?;
        if !room.has(0) {
            return Err(ImageError::RoomRanOut { free_bytes: room.free_bytes });
        }
        if offset > room.total_bytes {
            return Err(ImageError::LargerThanStorage { disk_bytes: offset, room });
        }
        write_sparsely(&self.file, offset, bytes).map_err(|error| self.failed(error))
    }

    /// Writes all that `reader` has. `about` is the file that a refusal names.
    fn fill(&self, mut reader: impl Read, bytes_max: u64, about: &Source) -> Result<(), ImageError> {
        let (mut buffer, mut offset) = (Vec::with_capacity(BUFFER_BYTES), 0);
        loop {
            buffer.clear();
            let read = (&mut reader).take(u64::try_from(BUFFER_BYTES).unwrap_or_default()).read_to_end(&mut buffer);
            if read.map_err(|error| about.unreadable(error))? == 0 {
                return self.file.set_len(offset).map_err(|error| self.failed(error));
            }
            if offset + length(&buffer) > bytes_max {
                return Err(about.refuse(Refusal::UnpacksTooFar { bytes_max }));
            }
            self.write_at(offset, &buffer)?;
            offset += length(&buffer);
        }
    }
}

/// Writes `bytes` into a part of `file` that has no data yet, and skips blocks of zeroes. If the file ends with zeroes,
/// the caller must set its length.
///
/// # Errors
/// The file can't be written.
pub fn write_sparsely(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let has_data: Vec<bool> = bytes.chunks(ZEROES.len()).map(|block| *block != ZEROES[..block.len()]).collect();
    let (mut offset, mut rest) = (offset, bytes);
    for run in has_data.chunk_by(|one, next| one == next) {
        let (blocks, later) = rest.split_at(rest.len().min(run.len() * ZEROES.len()));
        if run[0] {
            file.write_all_at(blocks, offset)?;
        }
        (offset, rest) = (offset + length(blocks), later);
    }
    Ok(())
}

pub(crate) fn length(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}

/// OpenWrt compresses an image as one gzip member, so such a file has no later header that could be damaged.
fn is_of_openwrt(source: &Source) -> Result<bool, ImageError> {
    let file = source.open()?;
    let at = file.part.length.saturating_sub(OPENWRT_TRAILER_BYTES);
    Ok(file.read(at, OPENWRT_MAGIC.len()).map_err(|error| source.unreadable(error))? == OPENWRT_MAGIC)
}

/// Reads files one after the other.
struct Joined {
    pieces: std::vec::IntoIter<Source>,
    current: Option<io::Take<File>>,
    done_bytes: Arc<AtomicU64>,
}

impl Read for Joined {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(current) = self.current.as_mut().filter(|current| current.limit() > 0) {
                let count = current.read(buffer)?;
                self.done_bytes.fetch_add(length(&buffer[..count]), Ordering::Relaxed);
                return Ok(count);
            }
            let Some(piece) = self.pieces.next() else { return Ok(0) };
            self.current = Some(piece.open().map_err(io::Error::other)?.into_reader()?);
        }
    }
}

/// Does long work on another thread.
pub(crate) async fn blocking<T: Send + 'static>(
    about: &Source,
    work: impl FnOnce() -> Result<T, ImageError> + Send + 'static,
) -> Result<T, ImageError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| about.unreadable(io::Error::other(error)))?
}

/// Reports the progress of `work`, which counts in `done_bytes`.
pub(crate) async fn watched<T>(
    work: impl Future<Output = T>,
    (done_bytes, total_bytes): (&AtomicU64, u64),
    progress: Progress<'_>,
) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        progress(done_bytes.load(Ordering::Relaxed).min(total_bytes), total_bytes);
        if let Ok(result) = tokio::time::timeout(PROGRESS_INTERVAL, &mut work).await {
            return result;
        }
    }
}

impl ImageTool {
    /// The content of a file that comes in these pieces. It is written to `to`, unless it is one plain piece.
    pub(crate) async fn unpack(
        &self,
        pieces: Vec<Source>,
        to: &Path,
        bytes_max: u64,
        progress: Progress<'_>,
    ) -> Result<Source, ImageError> {
        let Some(first) = pieces.first().cloned() else { return Err(Source::from(to).refuse(Refusal::Empty)) };
        let program = match kind::looks(&first.head(HEAD_BYTES)?) {
            Looks::Compressed(program) => Some(program),
            _ if pieces.len() == 1 => return Ok(first),
            _ => None,
        };
        let total_bytes = pieces.iter().map(|piece| Ok(piece.open()?.part.length)).sum::<Result<u64, ImageError>>()?;
        let (output, done_bytes) = (Output::create(to)?, Arc::new(AtomicU64::new(0)));
        let joined = Joined { pieces: pieces.into_iter(), current: None, done_bytes: done_bytes.clone() };
        let work = async {
            let about = first.clone();
            match program {
                Some(program) => self.decompress(program, joined, output, bytes_max, about).await,
                None => blocking(&first, move || output.fill(joined, u64::MAX, &about)).await,
            }
        };
        watched(work, (&done_bytes, total_bytes), progress).await?;
        Ok(to.into())
    }

    async fn decompress(
        &self,
        program: &'static str,
        mut input: Joined,
        output: Output,
        bytes_max: u64,
        about: Source,
    ) -> Result<(), ImageError> {
        let missing = |source| ImageError::NoUnpacker { program, source };
        let folder = ["/usr/bin", "/bin"].into_iter().map(Path::new).find(|folder| folder.join(program).exists());
        let tool = ImageTool { program: folder.unwrap_or(Path::new("/usr/bin")).join(program), user: self.user };
        // Without `--long`, zstd refuses files that were made with this option.
        let options: &[&str] = if program == "zstd" { &["-dc", "--long=31"] } else { &["-dc"] };
        let job = Job { tool: &tool, arguments: options.iter().map(Into::into).collect(), files: &[] };
        let mut child = job.filter(bytes_max.min(crate::DISK_BYTES_MAX)).map_err(missing)?;
        let closed = || missing(io::ErrorKind::BrokenPipe.into());
        let mut into = File::from(child.stdin.take().ok_or_else(closed)?.into_owned_fd().map_err(missing)?);
        let from = File::from(child.stdout.take().ok_or_else(closed)?.into_owned_fd().map_err(missing)?);
        let last = input.pieces.as_slice().last().unwrap_or(&about).clone();
        let feeding = tokio::task::spawn_blocking(move || io::copy(&mut input, &mut into));
        let said = tokio::spawn(read_text(child.stderr.take()));
        let named = about.clone();
        blocking(&about, move || output.fill(from, bytes_max, &named)).await?;
        let status = child.wait().await.map_err(missing)?;
        // A program that ends early closes its input, and says why.
        match feeding.await.map_err(io::Error::other).flatten() {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(about.unreadable(error)),
            Ok(_) | Err(_) => {}
        }
        if status.success() {
            return Ok(());
        }
        if program == "gzip" && status.code() == Some(GZIP_WARNING) {
            return if is_of_openwrt(&last)? { Ok(()) } else { Err(about.refuse(Refusal::PartlyUnpacked)) };
        }
        let said = said.await.ok().and_then(Result::ok).unwrap_or_default();
        let said = said.lines().find(|line| !line.trim().is_empty()).map_or_else(|| status.to_string(), shown);
        Err(about.refuse(Refusal::NotUnpacked { said }))
    }
}
