//! Makes QEMU save the queues of virtio devices in one step. The saved bytes stay the same (ADR 65).
//!
//! QEMU saves 1,024 queues for each virtio device, whether they are used or not. It interprets a table for each number of each
//! queue, which is most of a pause. This file finds the entries for these arrays in QEMU's tables, and gives them a function
//! that reads the same table once. An entry that is not exactly as expected is left alone.
//! A direct save leaves out the empty queues behind the last one in use (`pause/gaps.rs`).
//!
//! The structures are those of `include/migration/vmstate.h`. This file may hold unsafe code, because they are QEMU's memory.

use core::ffi::{CStr, c_int, c_void};
use core::ptr;
use core::slice::ChunksExactMut;
use std::sync::OnceLock;

use crate::pause::gaps;
use crate::program::Program;

const QUEUES: usize = 1_024;
/// The descriptions of one queue: in the device, and in its PCI transport.
const QUEUE_NAMES: [&CStr; 2] = [c"virtqueue_state", c"virtio_pci/modern_queue_state"];
/// More numbers in one queue are not expected.
const NUMBERS_MAX: usize = 16;
/// So many fit into the processor's first cache.
const QUEUES_AT_ONCE: usize = 64;

// enum VMStateFlags
const SINGLE: u32 = 0x001;
const POINTER: u32 = 0x002;
const ARRAY: u32 = 0x004;
const STRUCT: u32 = 0x008;
const BUFFER: u32 = 0x020;

/// `VMStateField`, with addresses as numbers.
#[derive(Clone, Copy)]
#[repr(C)]
struct Field {
    name: usize,
    error_hint: usize,
    offset: usize,
    size: usize,
    start: usize,
    count: c_int,
    count_offset: usize,
    size_offset: usize,
    info: usize,
    flags: u32,
    description: usize,
    version: c_int,
    struct_version: c_int,
    exists: usize,
}

/// `VMStateDescription`, likewise.
#[derive(Clone, Copy)]
#[repr(C)]
struct Description {
    name: usize,
    switches: u32,
    version: c_int,
    minimum_version: c_int,
    priority: c_int,
    callbacks: [usize; 6],
    fields: usize,
    subsections: usize,
}

/// `VMStateInfo`.
#[repr(C)]
struct Info {
    name: &'static [u8; 7],
    get: extern "C" fn(*mut c_void, *mut u8, usize, &Field) -> c_int,
    put: extern "C" fn(*mut c_void, *const u8, usize, &Field, *mut c_void) -> c_int,
}

static INFO: Info = Info { name: b"queues\0", get, put };

/// What QEMU exports for its modules.
struct Exported {
    program: Program,
    put_buffer: unsafe extern "C" fn(*mut c_void, *const u8, usize),
    load_state: unsafe extern "C" fn(*mut c_void, usize, *mut u8, c_int) -> c_int,
    /// The `VMStateInfo` of integers, and their bytes.
    integers: [(usize, usize); 4],
    unused: usize,
}

static QEMU: OnceLock<Exported> = OnceLock::new();

/// One number of a queue. It is saved with its highest byte first.
#[derive(Clone, Copy, Default)]
struct Number {
    /// `None`: QEMU saves zeroes.
    offset: Option<usize>,
    bytes: usize,
}

/// How one queue is saved.
#[derive(Default)]
struct Plan {
    numbers: [Number; NUMBERS_MAX],
    count: usize,
    version: c_int,
}

/// Changes QEMU's tables, and returns how many entries it has changed. The process must have one thread.
pub(crate) fn speed_up() -> usize {
    let Some(qemu) = Exported::find().map(|found| QEMU.get_or_init(|| found)) else { return 0 };
    let is_array = |address: &usize| qemu.program.read::<Field>(*address).is_some_and(|field| qemu.is_queues(&field));
    let places = qemu.program.data().step_by(align_of::<Field>()).filter(is_array);
    places.filter(|address| qemu.change(*address).is_some()).count()
}

impl Exported {
    fn find() -> Option<Self> {
        type PutBuffer = unsafe extern "C" fn(*mut c_void, *const u8, usize);
        type LoadState = unsafe extern "C" fn(*mut c_void, usize, *mut u8, c_int) -> c_int;
        let address = |name| Program::symbol(name).map(<*mut c_void>::expose_provenance);
        // SAFETY: `qemu-file.h` declares it so in the versions for which the variable asks for this.
        let put_buffer =
            unsafe { core::mem::transmute::<*mut c_void, PutBuffer>(Program::symbol(c"qemu_put_buffer")?) };
        // SAFETY: likewise in `vmstate.h`.
        let load_state =
            unsafe { core::mem::transmute::<*mut c_void, LoadState>(Program::symbol(c"vmstate_load_state")?) };
        let integers = [
            (address(c"vmstate_info_bool")?, 1),
            (address(c"vmstate_info_uint16")?, 2),
            (address(c"vmstate_info_uint32")?, 4),
            (address(c"vmstate_info_uint64")?, 8),
        ];
        let unused = address(c"vmstate_info_unused_buffer")?;
        Some(Self { program: Program::find()?, put_buffer, load_state, integers, unused })
    }

    fn is_queues(&self, field: &Field) -> bool {
        usize::try_from(field.count) == Ok(QUEUES)
            && field.flags & !POINTER == ARRAY | STRUCT
            && field.info == 0
            && self.plan(field).is_some()
    }

    /// `None`: QEMU does more for one of these queues than to save numbers.
    fn plan(&self, array: &Field) -> Option<Plan> {
        let queue: Description = self.program.read(array.description)?;
        let is_named = QUEUE_NAMES.iter().any(|name| self.program.has_text(queue.name, name));
        if !is_named || queue.callbacks != [0; 6] || queue.subsections != 0 {
            return None;
        }
        let mut plan = Plan { version: queue.version, ..Plan::default() };
        for index in 0..=NUMBERS_MAX {
            let field: Field = self.program.read(queue.fields.checked_add(index * size_of::<Field>())?)?;
            if field.name == 0 {
                return (plan.count > 0).then_some(plan);
            }
            if field.exists != 0 || field.version > queue.version {
                return None;
            }
            for number in self.numbers(&field, array.size)? {
                *plan.numbers.get_mut(plan.count)? = number;
                plan.count += 1;
            }
        }
        None
    }

    fn numbers(&self, field: &Field, queue_bytes: usize) -> Option<impl Iterator<Item = Number>> {
        let is_integer = self.integers.contains(&(field.info, field.size));
        let count = match field.flags {
            SINGLE if is_integer => 1,
            ARRAY if is_integer => usize::try_from(field.count).ok()?,
            BUFFER if field.info == self.unused && (1..=size_of::<u64>()).contains(&field.size) => 1,
            _ => return None,
        };
        let (first, bytes) = (field.offset, field.size);
        let fits = first.checked_add(count.checked_mul(bytes)?)? <= queue_bytes;
        let number = move |index| Number { offset: is_integer.then_some(first + index * bytes), bytes };
        fits.then(|| (0..count).map(number))
    }

    /// QEMU then takes the whole array for one value, and leaves it to [`INFO`].
    fn change(&self, address: usize) -> Option<()> {
        let field: Field = self.program.read(address)?;
        let info = ptr::from_ref(&INFO).expose_provenance();
        let changed = Field { info, flags: field.flags & POINTER | SINGLE, ..field };
        // SAFETY: the address is that of a `Field`, as `is_queues` has checked, and no other thread exists.
        unsafe { self.program.write(address, changed) }
    }
}

extern "C" fn put(file: *mut c_void, first: *const u8, queue_bytes: usize, field: &Field, _: *mut c_void) -> c_int {
    let Some((qemu, plan)) = QEMU.get().and_then(|qemu| Some((qemu, qemu.plan(field)?))) else { return -libc::EINVAL };
    let numbers = &plan.numbers[..plan.count];
    let row_bytes: usize = numbers.iter().map(|number| number.bytes).sum();
    // SAFETY: `plan` has checked that each number is inside its queue. QEMU itself would read them at this moment.
    let count = if gaps::has_room() { unsafe { in_use(first, queue_bytes, numbers) } } else { QUEUES };
    // The places of unused numbers stay zero.
    let mut buffer = [0; QUEUES_AT_ONCE * NUMBERS_MAX * size_of::<u64>()];
    for queue in (0..count).step_by(QUEUES_AT_ONCE) {
        let rows = &mut buffer[..QUEUES_AT_ONCE.min(count - queue) * row_bytes];
        let mut place = 0;
        for number in numbers {
            let copy = match number.bytes {
                1 => copy::<1>,
                2 => copy::<2>,
                4 => copy::<4>,
                _ => copy::<8>,
            };
            if let Some(from) = number.offset.map(|offset| first.wrapping_add(queue * queue_bytes + offset)) {
                // SAFETY: `plan` has checked that the number is inside its queue. QEMU itself would read it at this moment.
                unsafe { copy(from, queue_bytes, rows.chunks_exact_mut(row_bytes), place) };
            }
            place += number.bytes;
        }
        // SAFETY: QEMU has passed the file, and copies the bytes.
        unsafe { (qemu.put_buffer)(file, rows.as_ptr(), rows.len()) };
    }
    if count == QUEUES || gaps::note(file, (QUEUES - count) * row_bytes).is_some() { 0 } else { -libc::EINVAL }
}

/// How many queues there are up to the last one that has a number other than zero.
///
/// # Safety
/// All queues are at `first`, one every `queue_bytes`, and have these numbers.
unsafe fn in_use(first: *const u8, queue_bytes: usize, numbers: &[Number]) -> usize {
    static ZEROES: [u8; NUMBERS_MAX * size_of::<u64>()] = [0; _];
    let places = || numbers.iter().filter_map(|number| number.offset.map(|offset| (offset, offset + number.bytes)));
    let start = places().map(|(start, _)| start).min().unwrap_or(0);
    let end = places().map(|(_, end)| end).max().unwrap_or(0);
    let Some(zeroes) = ZEROES.get(..end - start) else { return QUEUES };
    let mut count = QUEUES;
    // SAFETY: the bytes between two numbers of a queue are inside it.
    while count > 0 && unsafe { is_at(first.wrapping_add((count - 1) * queue_bytes + start), zeroes) } {
        count -= 1;
    }
    count
}

/// # Safety
/// As many bytes can be read at the address.
unsafe fn is_at(address: *const u8, bytes: &[u8]) -> bool {
    // SAFETY: the caller has promised it.
    unsafe { libc::memcmp(address.cast(), bytes.as_ptr().cast(), bytes.len()) == 0 }
}

/// Copies one number of each queue to `place` in its row, with the highest byte first.
///
/// # Safety
/// For each row, there is a number: at `from`, and then every `step` bytes.
unsafe fn copy<const BYTES: usize>(from: *const u8, step: usize, rows: ChunksExactMut<'_, u8>, place: usize) {
    for (index, row) in rows.enumerate() {
        // SAFETY: the caller has promised it.
        let mut number = unsafe { from.wrapping_add(index * step).cast::<[u8; BYTES]>().read() };
        number.reverse();
        row[place..place + BYTES].copy_from_slice(&number);
    }
}

/// QEMU loads each queue itself, as it would with an unchanged table.
extern "C" fn get(file: *mut c_void, first: *mut u8, queue_bytes: usize, field: &Field) -> c_int {
    let Some((qemu, plan)) = QEMU.get().and_then(|qemu| Some((qemu, qemu.plan(field)?))) else { return -libc::EINVAL };
    let load = |queue: usize| {
        // SAFETY: these are the arguments with which QEMU calls it for each element of an array.
        unsafe { (qemu.load_state)(file, field.description, first.wrapping_add(queue * queue_bytes), plan.version) }
    };
    (0..QUEUES).map(load).find(|result| *result < 0).unwrap_or(0)
}
