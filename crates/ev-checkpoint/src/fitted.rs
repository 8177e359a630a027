//! Shows the memory of a waiting QEMU with the page numbers of the active one. Another version of QEMU can have further blocks, or
//! another order.

use std::io;

use ev_vm::ram::{PageBytes, PageNumber};

use crate::image::ImageMemory;
use crate::lane::MemoryShape;

/// The waiting QEMU can't hold the guest.
#[derive(Debug, thiserror::Error)]
#[error(
    "the standby's QEMU has no memory block {name} of {pages} pages: install the same firmware on both hosts, and restart the VM"
)]
pub struct BlockMissing {
    name: String,
    pages: u32,
}

/// Blocks that the active side does not send keep their content.
#[derive(Debug)]
pub struct Fitted<M> {
    memory: M,
    shape: MemoryShape,
    /// The first page in `memory` of each block of `shape`.
    firsts: Vec<u32>,
}

impl<M: ImageMemory> Fitted<M> {
    /// # Errors
    /// `memory` lacks a block of `shape`, or has it in another size.
    pub fn new(memory: M, shape: MemoryShape) -> Result<Self, BlockMissing> {
        let (mut unused, mut next) = (Vec::new(), 0);
        for (name, pages) in memory.blocks() {
            unused.push((next, (name, pages)));
            next += pages;
        }
        let find = |wanted: &(String, u32)| match unused.iter().position(|(_, block)| block == wanted) {
            Some(place) => Ok(unused.remove(place).0),
            None => Err(BlockMissing { name: wanted.0.clone(), pages: wanted.1 }),
        };
        let firsts = shape.0.iter().map(find).collect::<Result<_, _>>()?;
        Ok(Self { memory, shape, firsts })
    }

    fn here(&self, page: PageNumber) -> io::Result<PageNumber> {
        let mut offset = page.0;
        for ((_, pages), first) in self.shape.0.iter().zip(&self.firsts) {
            if offset < *pages {
                return Ok(PageNumber(first + offset));
            }
            offset -= pages;
        }
        Err(io::Error::other(format!("the guest has no page {}", page.0)))
    }
}

impl<M: ImageMemory> ImageMemory for Fitted<M> {
    fn blocks(&self) -> Vec<(String, u32)> {
        self.shape.0.clone()
    }

    fn read(&self, page: PageNumber, into: &mut PageBytes) -> io::Result<()> {
        self.memory.read(self.here(page)?, into)
    }

    fn write(&self, page: PageNumber, bytes: &PageBytes) -> io::Result<()> {
        self.memory.write(self.here(page)?, bytes)
    }

    fn next_data(&self, page: PageNumber, end: PageNumber) -> io::Result<Option<PageNumber>> {
        let from = self.here(page)?;
        let found = self.memory.next_data(from, PageNumber(from.0 + end.0.saturating_sub(page.0)))?;
        Ok(found.map(|found| PageNumber(page.0 + (found.0 - from.0))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each page has its own number as its content.
    #[derive(Debug)]
    struct Numbered;

    fn shape(blocks: &[(&str, u32)]) -> MemoryShape {
        MemoryShape(blocks.iter().map(|(name, pages)| ((*name).to_owned(), *pages)).collect())
    }

    impl ImageMemory for Numbered {
        fn blocks(&self) -> Vec<(String, u32)> {
            shape(&[("ram", 2), ("new", 3), ("rom", 1), ("rom", 1), ("screen", 2)]).0
        }

        fn read(&self, page: PageNumber, into: &mut PageBytes) -> io::Result<()> {
            into.fill(u8::try_from(page.0).unwrap());
            Ok(())
        }

        fn write(&self, _: PageNumber, _: &PageBytes) -> io::Result<()> {
            Ok(())
        }

        fn next_data(&self, _: PageNumber, end: PageNumber) -> io::Result<Option<PageNumber>> {
            Ok(Some(PageNumber(end.0 - 1)))
        }
    }

    #[test]
    fn blocks_are_found_by_name_and_size_in_any_order() {
        let fitted = Fitted::new(Numbered, shape(&[("ram", 2), ("screen", 2), ("rom", 1), ("rom", 1)])).unwrap();
        let mut bytes = [0; ev_vm::ram::PAGE_BYTES];
        let read = (0..9).map_while(|page| fitted.read(PageNumber(page), &mut bytes).ok().map(|()| bytes[0]));
        assert_eq!(read.collect::<Vec<_>>(), [0, 1, 7, 8, 5, 6]);
        assert_eq!(fitted.next_data(PageNumber(2), PageNumber(4)).unwrap(), Some(PageNumber(3)));
        for block in [("ram", 1), ("old", 3)] {
            assert!(Fitted::new(Numbered, shape(&[block])).unwrap_err().to_string().contains(block.0));
        }
    }
}
