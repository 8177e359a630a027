//! Asks QEMU which processor models and features it can show to guests on this host.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;

use ev_types::processor::{MISSING_MAX, Offer};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::accelerator::{Accelerator, memfd, read_all};
use crate::child::{ChildSpec, spawn};
use crate::process::Process;
use crate::qemu::{QUESTION_TIME_MAX, Qemu};
use crate::user::{QemuUser, User, UserError};

/// Why QEMU did not name its processor models.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum OfferError {
    #[error(transparent)]
    User(#[from] UserError),
    #[error("could not start QEMU to ask for its processor models: {0}")]
    Start(#[from] io::Error),
    #[error("QEMU did not name its processor models ({source}); it said: {log}")]
    Answer { source: io::Error, log: String },
}

impl Qemu {
    /// Starts a QEMU without a guest as `user`, asks it, and ends it. Takes about 0.2 s.
    ///
    /// # Errors
    /// QEMU does not start with this accelerator, or does not answer.
    pub async fn offer(&self, accelerator: &Accelerator, user: &QemuUser) -> Result<Offer, OfferError> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut output = File::from(memfd("offer-output", &[])?);
        let spec = ChildSpec {
            program: self.program.clone(),
            arguments: self.offer_arguments(accelerator, &theirs),
            environment: self.environment(),
            user: Some(User::find(user)?),
            jail: None,
            directory: None,
            inherited: vec![OwnedFd::from(theirs)],
            pid_file: None,
            control_group: None,
            ends_with_parent: true,
            input: None,
            output: output.try_clone()?,
        };
        let process = spawn(spec).and_then(Process::watch)?;
        let answered = tokio::time::timeout(QUESTION_TIME_MAX, ask(ours)).await;
        process.kill()?;
        process.exited().await;
        answered.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|source| OfferError::Answer {
            source,
            log: read_all(&mut output).lines().last().unwrap_or("nothing").to_owned(),
        })
    }

    fn offer_arguments(&self, accelerator: &Accelerator, qmp: &UnixStream) -> Vec<OsString> {
        let data = self.data_dirs.iter().flat_map(|dir| ["-L".into(), dir.clone().into_os_string()]);
        // With the machine `none`, a name without a version would mean the newest version. For guests it means the first.
        let rest = format!(
            "-nodefaults -no-user-config -display none -S -m 32 -machine q35 -accel {} -cpu qemu64 \
             -chardev socket,id=qmp,fd={} -qmp chardev:qmp",
            accelerator.option(),
            qmp.as_raw_fd()
        );
        data.chain(rest.split(' ').map(OsString::from)).collect()
    }
}

async fn ask(qmp: UnixStream) -> io::Result<Offer> {
    qmp.set_nonblocking(true)?;
    let mut qmp = BufReader::new(tokio::net::UnixStream::from_std(qmp)?);
    let mut run = async |command: &str, arguments: Value| -> io::Result<Value> {
        qmp.write_all(json!({"execute": command, "arguments": arguments}).to_string().as_bytes()).await?;
        loop {
            let mut line = String::new();
            qmp.read_line(&mut line).await?;
            let mut message: Value = serde_json::from_str(&line)?;
            if let Some(error) = message.get("error") {
                return Err(io::Error::other(format!("{command}: {error}")));
            }
            // The greeting and events have neither.
            if let Some(answer) = message.get_mut("return") {
                return Ok(answer.take());
            }
        }
    };
    run("qmp_capabilities", json!({})).await?;
    let definitions = run("query-cpu-definitions", json!({})).await?;
    let expansion = run("query-cpu-model-expansion", json!({"type": "static", "model": {"name": "max"}})).await?;
    let processors = run("query-cpus-fast", json!({})).await?;
    let rate = run("qom-get", json!({"path": processors[0]["qom-path"], "property": "tsc-frequency"})).await?;
    let properties = expansion["model"]["props"].as_object().into_iter().flatten();
    // The hundred features of nested virtualisation are of no use here.
    let features = properties.filter(|(name, has)| **has == true && !name.starts_with("vmx-"));
    Ok(Offer {
        models: models(&definitions),
        features: features.map(|(name, _)| name.clone()).collect(),
        tsc_mhz: rate.as_u64().filter(|hz| *hz > 0).map(|hz| (hz + 500_000) / 1_000_000),
    })
}

fn models(definitions: &Value) -> BTreeMap<String, Vec<String>> {
    let of = |definition: &Value| {
        let name = definition["name"].as_str().filter(|name| !["host", "max", "base"].contains(name))?;
        let missing = definition["unavailable-features"].as_array()?.iter().filter_map(Value::as_str);
        Some((name.to_owned(), missing.take(MISSING_MAX).map(str::to_owned).collect()))
    };
    definitions.as_array().into_iter().flatten().filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::accelerator::WhyNotKvm;

    #[tokio::test]
    async fn both_emulators_offer_westmere_and_avx2_and_name_what_they_lack_of_skylake() {
        let installed = Qemu::at(Path::new("/usr/bin/qemu-system-x86_64"), None);
        let qemu_10 = ev_testkit::public_qemu_10();
        for qemu in [installed, Qemu::unpacked(qemu_10.path())] {
            let offer = qemu.offer(&Accelerator::Tcg { reason: WhyNotKvm::NoDevice }, &"nobody".into()).await.unwrap();
            assert_eq!(offer.lacks("Westmere-v1,+avx2"), Some(Vec::new()));
            assert_eq!(offer.lacks("Nehalem"), Some(Vec::new()));
            assert!(offer.lacks("Skylake-Server-v1").unwrap().contains(&"avx512f".to_owned()), "{offer:?}");
            assert_eq!((offer.lacks("host"), offer.tsc_mhz), (None, None));
        }
    }
}
