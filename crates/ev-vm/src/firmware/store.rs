//! Reads and extends variables in the store of OVMF (EDK II, `VariableFormat.h`). A guest can have written any of its bytes.
//!
//! The store is a row of records. Each begins at a multiple of four, and erased flash follows the last one.
//!
//! | offset | field of a record |
//! |---|---|
//! | 0 | the mark `AA 55` |
//! | 2 | state |
//! | 36, 40 | lengths of the name and of the data |
//! | 44 | GUID of the vendor |
//! | 60 | the name in UTF-16, then the data |

use std::ops::Range;

use uuid::Uuid;

const AUTHENTICATED_STORE: Uuid = Uuid::from_u128(0xaaf32c78_947b_439a_a180_2e144ec37792);
const MARK: [u8; 2] = [0xaa, 0x55];
const HEADER_BYTES: usize = 60;
const ERASED: u8 = 0xff;
const ADDED: u8 = 0x3f;
/// The firmware uses such a record if the variable has no newer one.
const BEING_REPLACED: u8 = 0x3e;
const DELETED: u8 = 0x3c;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the UEFI variables have an unknown format")]
    Format,
    #[error("the store of the UEFI variables is full")]
    Full,
}

/// Bytes that must be durable before the next write begins.
pub struct Write {
    pub at: usize,
    pub bytes: Vec<u8>,
}

impl Write {
    pub fn apply(&self, flash: &mut [u8]) {
        flash[self.at..][..self.bytes.len()].copy_from_slice(&self.bytes);
    }
}

/// The present record of a variable.
pub struct Variable<'a> {
    at: usize,
    header_and_name: &'a [u8],
    pub data: &'a [u8],
    free: Range<usize>,
}

fn number(flash: &[u8], at: usize, length: usize) -> Result<usize, StoreError> {
    let bytes = flash.get(at..at + length).ok_or(StoreError::Format)?;
    Ok(bytes.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

impl<'a> Variable<'a> {
    pub fn find(flash: &'a [u8], vendor: Uuid, name: &str) -> Result<Option<Self>, StoreError> {
        // The store follows the header of a firmware volume.
        let begin = number(flash, 48, 2)?;
        let flash = flash.get(..begin + number(flash, begin + 16, 4)?).ok_or(StoreError::Format)?;
        if !flash[begin..].starts_with(&AUTHENTICATED_STORE.to_bytes_le()) {
            return Err(StoreError::Format);
        }
        let name = name.encode_utf16().chain([0]).flat_map(u16::to_le_bytes);
        let wanted: Vec<u8> = vendor.to_bytes_le().into_iter().chain(name).collect();
        let (mut at, mut found) = ((begin + 28).next_multiple_of(4), None);
        while let Some(header) = flash.get(at..at + HEADER_BYTES).filter(|header| header.starts_with(&MARK)) {
            let state = header[2];
            let length = |at| if state == ERASED { Ok(0) } else { number(header, at, 4) };
            let name_end = HEADER_BYTES + length(36)?;
            let record = flash.get(at..at + name_end + length(40)?).ok_or(StoreError::Format)?;
            if record[44..name_end] == wanted && (state == ADDED || (state == BEING_REPLACED && found.is_none())) {
                found = Some((at, record.split_at(name_end)));
            }
            at = (at + record.len()).next_multiple_of(4);
        }
        let free = at..flash.len();
        Ok(found.map(|(at, (header_and_name, data))| Self { at, header_and_name, data, free }))
    }

    /// Wherever these writes are cut off, the firmware finds either the old value or the new one.
    pub fn append(&self, more: &[u8]) -> Result<[Write; 4], StoreError> {
        let mut record = [self.header_and_name, self.data, more].concat();
        let length = u32::try_from(self.data.len() + more.len()).ok().filter(|_| record.len() <= self.free.len());
        record[40..44].copy_from_slice(&length.ok_or(StoreError::Full)?.to_le_bytes());
        record[..3].copy_from_slice(&[ERASED, ERASED, ADDED]);
        record.resize(self.free.len(), ERASED);
        Ok([
            Write { at: self.at + 2, bytes: vec![BEING_REPLACED] },
            Write { at: self.free.start, bytes: record },
            Write { at: self.free.start, bytes: MARK.to_vec() },
            Write { at: self.at + 2, bytes: vec![DELETED] },
        ])
    }
}
