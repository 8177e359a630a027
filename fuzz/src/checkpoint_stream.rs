//! The memory stream of Level 3. No entry may reach beyond the guest's memory.
//!
//! The input is a list of records: a kind, a length of two bytes, and that many bytes. The target makes right frames of them.

use std::io;
use std::sync::Mutex;

use ev_checkpoint::{Image, ImageMemory, receive_and_apply};
use ev_engines::checkpoint::Session;
use ev_vm::ram::{PAGE_BYTES, PageBytes, PageNumber};
use ev_wire::frame::{Frame, FrameKind};

const SESSION: Session = Session(7);
const PAGES: u32 = 8;
/// The kinds of records. The first three are those of the frames. The bytes of any other record enter the stream as they are.
const OF_PAGES: u8 = 128;
const OF_STATE: u8 = 129;
const END: u8 = 130;

/// Panics at a page that the guest does not have.
#[derive(Debug)]
struct Memory(Mutex<Vec<PageBytes>>);

impl Memory {
    fn with_page<T>(&self, page: PageNumber, work: impl FnOnce(&mut PageBytes) -> T) -> io::Result<T> {
        Ok(work(&mut self.0.lock().expect("one thread")[usize::try_from(page.0).expect("a 64-bit machine")]))
    }
}

impl ImageMemory for Memory {
    fn blocks(&self) -> Vec<(String, u32)> {
        vec![("ram".to_owned(), PAGES)]
    }

    fn read(&self, page: PageNumber, into: &mut PageBytes) -> io::Result<()> {
        self.with_page(page, |bytes| *into = *bytes)
    }

    fn write(&self, page: PageNumber, new: &PageBytes) -> io::Result<()> {
        self.with_page(page, |bytes| *bytes = *new)
    }

    fn next_data(&self, _: PageNumber, _: PageNumber) -> io::Result<Option<PageNumber>> {
        Ok(None)
    }
}

pub fn run(input: &[u8]) -> bool {
    let memory = Memory(Mutex::new((0..PAGES).map(|_| [0; PAGE_BYTES]).collect()));
    let image = Image::new(memory).expect("the memory is small");
    receive_and_apply(&stream(input), SESSION, image) >= 2
}

fn stream(mut records: &[u8]) -> Vec<u8> {
    let (mut stream, mut epoch, mut hash) = (Vec::new(), 1_u64, blake3::Hasher::new());
    while let Some((&[kind, high, low], rest)) = records.split_first_chunk() {
        let (bytes, later) = rest.split_at(usize::from(u16::from_be_bytes([high, low])).min(rest.len()));
        records = later;
        match kind {
            OF_PAGES | OF_STATE => {
                let body = [&SESSION.0.to_be_bytes(), &epoch.to_be_bytes(), bytes].concat();
                hash.update(&body);
                stream.extend(Frame { kind: FrameKind(kind.into()), body }.to_bytes());
            }
            END => {
                let state_bytes = bytes.first_chunk().copied().map_or(0, u32::from_be_bytes);
                let hash: [u8; 32] = std::mem::take(&mut hash).finalize().into();
                let end =
                    serde_json::json!({"session": SESSION.0, "epoch": epoch, "state_bytes": state_bytes, "hash": hash});
                stream.extend(Frame::of(FrameKind(kind.into()), &end).expect("it is short").to_bytes());
                epoch += 1;
            }
            _ => stream.extend(bytes),
        }
    }
    stream
}

/// Two epochs, each with a device state, and with pages in each form.
pub fn seeds() -> Vec<Vec<u8>> {
    let record = |kind: u8, bytes: &[u8]| {
        [&[kind][..], &u16::try_from(bytes.len()).expect("it is short").to_be_bytes(), bytes].concat()
    };
    // One literal byte, a match that repeats it, and the literals with which LZ4 ends a block.
    let lz4 = [&[0x1f, 9, 1, 0][..], &[255; 15], &[239, 0xc0], &[9; 12]].concat();
    let packed = |form: u8| [&[0, 0, 0, 3, form, 0, u8::try_from(lz4.len()).expect("it is short")][..], &lz4].concat();
    let patch = [0, 0, 0, 0, 2, 0, 1, 0, 16, 0, 2, 5, 6];
    let pages = [&[0, 0, 0, 1, 0][..], &patch, &packed(3), &packed(4)].concat();
    let epoch = [record(OF_PAGES, &pages), record(OF_STATE, &patch), record(END, &[0, 0, 0, 20])].concat();
    let whole = record(OF_PAGES, &[&[0, 0, 0, 2, 1][..], &[0xab; PAGE_BYTES]].concat());
    vec![epoch.repeat(2), [whole, epoch.repeat(2)].concat()]
}
