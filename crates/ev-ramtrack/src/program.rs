//! QEMU's program as it lies in memory: its symbols and its data. This file may hold unsafe code, because that memory is not ours.

use core::ffi::{CStr, c_int, c_void};
use core::ops::Range;
use core::ptr;

use crate::sys::PAGE_BYTES;

/// Addresses of the program's segments.
#[derive(Default)]
pub(crate) struct Program {
    readable: Vec<Range<usize>>,
    /// The variables and tables that have initial values.
    data: Range<usize>,
    /// The pages of these that the loader has made read-only.
    constant: Range<usize>,
}

impl Program {
    pub(crate) fn find() -> Option<Self> {
        extern "C" fn first(info: *mut libc::dl_phdr_info, _: usize, found: *mut c_void) -> c_int {
            // SAFETY: the loader passes a live structure.
            let info = unsafe { &*info };
            // SAFETY: it names this many headers.
            let headers = unsafe { core::slice::from_raw_parts(info.dlpi_phdr, info.dlpi_phnum.into()) };
            // SAFETY: `find` passes this variable.
            let found = unsafe { &mut *found.cast::<Option<Program>>() };
            *found = Program::of(info.dlpi_addr, headers);
            // The program comes before its libraries.
            1
        }
        let mut found: Option<Self> = None;
        // SAFETY: the variable outlives the call.
        unsafe { libc::dl_iterate_phdr(Some(first), (&raw mut found).cast()) };
        found
    }

    fn of(base: u64, headers: &[libc::Elf64_Phdr]) -> Option<Self> {
        let mut program = Self::default();
        for header in headers {
            let start = usize::try_from(base.checked_add(header.p_vaddr)?).ok()?;
            let end = start.checked_add(usize::try_from(header.p_filesz).ok()?)?;
            if header.p_type == libc::PT_GNU_RELRO {
                let end = start.checked_add(usize::try_from(header.p_memsz).ok()?)?;
                program.constant = start - start % PAGE_BYTES..end - end % PAGE_BYTES;
            } else if header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_R != 0 {
                program.readable.push(start..end);
                if header.p_flags & libc::PF_W != 0 && end - start > program.data.len() {
                    program.data = start.next_multiple_of(size_of::<usize>())..end;
                }
            }
        }
        Some(program)
    }

    pub(crate) fn symbol(name: &CStr) -> Option<*mut c_void> {
        // SAFETY: the name ends with a zero byte.
        let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
        (!address.is_null()).then_some(address)
    }

    pub(crate) fn data(&self) -> Range<usize> {
        self.data.clone()
    }

    /// `T` must consist of integers. `None`: the program has nothing there.
    pub(crate) fn read<T: Copy>(&self, address: usize) -> Option<T> {
        let end = address.checked_add(size_of::<T>())?;
        let is_inside = |segment: &Range<usize>| segment.start <= address && end <= segment.end;
        (is_inside(&self.data) || self.readable.iter().any(is_inside)).then(|| {
            // SAFETY: the bytes are mapped for as long as the process lives, and all values are valid for integers.
            unsafe { ptr::with_exposed_provenance::<T>(address).read_unaligned() }
        })
    }

    pub(crate) fn has_text(&self, address: usize, text: &CStr) -> bool {
        let places = (0..).map_while(|index| address.checked_add(index));
        text.to_bytes_with_nul().iter().zip(places).all(|(byte, place)| self.read(place) == Some(*byte))
    }

    /// `None`: nothing was written.
    ///
    /// # Safety
    /// The program's data has a `T` at the address, which no other thread uses.
    pub(crate) unsafe fn write<T>(&self, address: usize, value: T) -> Option<()> {
        let start = (address - address % PAGE_BYTES).max(self.constant.start);
        let end = (address + size_of::<T>()).next_multiple_of(PAGE_BYTES).min(self.constant.end);
        let protect = |protection| {
            // SAFETY: these pages hold data, and stay readable.
            start >= end
                || unsafe { libc::mprotect(ptr::with_exposed_provenance_mut(start), end - start, protection) } == 0
        };
        protect(libc::PROT_READ | libc::PROT_WRITE).then(|| {
            // SAFETY: the caller has promised it, and the pages are writable now.
            unsafe { ptr::with_exposed_provenance_mut::<T>(address).write_unaligned(value) };
            protect(libc::PROT_READ);
        })
    }
}
