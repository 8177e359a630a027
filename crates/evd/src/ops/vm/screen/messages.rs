//! Reads the messages of a VNC client, as `protocol_client_msg` in QEMU's `ui/vnc.c` does. All numbers are big-endian.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

const VERSION_BYTES: usize = 12;
/// QEMU ends the connection at a longer clipboard.
const CLIPBOARD_BYTES_MAX: u32 = 1 << 20;
/// The byte of a pointer's message that has one bit for each button.
pub(super) const BUTTONS_BYTE: usize = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Message {
    Key {
        key: u8,
        is_down: bool,
    },
    Pointer {
        buttons: u8,
        at: [u16; 2],
    },
    /// The client asks for a picture of this size, from the upper left corner.
    Picture([u16; 2]),
    Other,
    /// Its length is unknown, so nothing after it can be read.
    Unknown,
}

/// Reads the client's version into `bytes`. Returns how many single bytes follow before the first message.
pub(super) async fn version(client: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>) -> io::Result<usize> {
    fill(client, bytes, VERSION_BYTES).await?;
    // From version 3.7 on, the client chooses how it signs in.
    Ok(if bytes.as_slice() >= b"RFB 003.007".as_slice() { 2 } else { 1 })
}

/// Replaces `bytes` with the next message.
pub(super) async fn next(client: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>) -> io::Result<Message> {
    bytes.clear();
    loop {
        match length(bytes) {
            None => return Ok(Message::Unknown),
            Some(length) if length == bytes.len() => return Ok(meaning(bytes)),
            Some(length) => fill(client, bytes, length).await?,
        }
    }
}

async fn fill(client: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>, length: usize) -> io::Result<()> {
    let read = bytes.len();
    bytes.resize(length, 0);
    client.read_exact(&mut bytes[read..]).await.map(drop)
}

/// How long a message is at least, by its beginning.
fn length(start: &[u8]) -> Option<usize> {
    Some(match *start {
        [] => 1,
        [0, ..] => 20,
        [2, _, a, b, ..] => 4 + 4 * usize::from(u16::from_be_bytes([a, b])),
        [6, _, _, _, a, b, c, d, ..] => {
            let text_bytes =
                Some(i32::from_be_bytes([a, b, c, d]).unsigned_abs()).filter(|bytes| *bytes <= CLIPBOARD_BYTES_MAX);
            8 + usize::try_from(text_bytes?).ok()?
        }
        [251, _, _, _, _, _, screens, ..] => 8 + 16 * usize::from(screens),
        [255] => 2,
        [2 | 250, ..] => 4,
        [5, ..] => 6,
        [4 | 6 | 251, ..] => 8,
        [3, ..] => 10,
        [255, 0, ..] => 12,
        _ => return None,
    })
}

fn meaning(bytes: &[u8]) -> Message {
    let pair = |at: usize| [at, at + 2].map(|at| u16::from_be_bytes([bytes[at], bytes[at + 1]]));
    match *bytes {
        [255, 0, 0, down, .., 0, 0, 0, key] => Message::Key { key, is_down: down != 0 },
        [5, buttons, ..] => Message::Pointer { buttons, at: pair(2) },
        [3, _, 0, 0, 0, 0, ..] => Message::Picture(pair(6)),
        _ => Message::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_message_is_read_whole_and_a_clipboard_is_no_key() {
        let key = [255, 0, 0, 1, 0, 0, 0, 97, 0, 0, 0, 30];
        let messages = [
            (vec![2, 0, 0, 1, 255, 255, 254, 254], Message::Other),
            ([&[6, 0, 0, 0, 255, 255, 255, 244][..], &key].concat(), Message::Other),
            (key.to_vec(), Message::Key { key: 30, is_down: true }),
            (vec![3, 1, 0, 0, 0, 0, 4, 0, 3, 0], Message::Picture([1024, 768])),
            (vec![5, 4, 1, 0, 0, 9], Message::Pointer { buttons: 4, at: [256, 9] }),
            (vec![6, 0, 0, 0, 128, 0, 0, 0], Message::Unknown),
            (vec![77], Message::Unknown),
        ];
        let sent: Vec<u8> = messages.iter().flat_map(|(bytes, _)| bytes.clone()).collect();
        let (mut client, mut read) = (sent.as_slice(), Vec::new());
        for (bytes, meaning) in messages {
            assert_eq!((next(&mut client, &mut read).await.unwrap(), &read), (meaning, &bytes));
        }
        assert!(next(&mut &key[..7], &mut read).await.is_err());
    }
}
