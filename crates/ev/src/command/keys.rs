//! `vm-keys`.

use std::io::{IsTerminal, Read};

use ev_api::client::Client;
use ev_api::keys::{KEYS_MAX, KeysSend};
use ev_api::routes::SendKeys;

use crate::args::KeysArgs;
use crate::exit::Failure;

/// More than the longest text that a host accepts.
const INPUT_BYTES_MAX: u64 = 64 << 10;

pub async fn send(client: &Client, KeysArgs { vm, keys, text, layout }: KeysArgs) -> Result<(), Failure> {
    let text = if text.as_deref() == Some("-") { standard_input()? } else { text.unwrap_or_default() };
    client.ask(SendKeys { vm, keys: KeysSend { text, keys, layout } }).await?;
    Ok(())
}

fn standard_input() -> Result<String, Failure> {
    let (input, mut bytes) = (std::io::stdin(), Vec::new());
    if input.is_terminal() {
        eprintln!("Enter the text, and end it with Ctrl+D.");
    }
    let mut input = input.take(INPUT_BYTES_MAX);
    input.read_to_end(&mut bytes).map_err(|error| Failure::local(format!("could not read the text: {error}")))?;
    if input.limit() == 0 {
        return Err(Failure::local(format!("the text is too long: send at most {KEYS_MAX} characters at a time")));
    }
    String::from_utf8(bytes).map_err(|_| Failure::local("the text is not UTF-8: save it as that".to_owned()))
}
