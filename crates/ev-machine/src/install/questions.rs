//! Asks a person at most six questions, and makes the plan of the answers.

use anyhow::{Context, Result, bail, ensure};

use super::drives::Drive;
use super::network::Network;
use super::plan::{Chosen, Loss, Machine, Password, Plan, Role};
use crate::terminal::{self, ask, say};

pub fn ask_all(machine: &Machine) -> Result<Plan> {
    say("Nothing is erased before you confirm. Ctrl+C begins again.\nThe keyboard has the US layout.\n");
    terminal::forget_keys();
    let role = ask("1. Role: host (runs VMs) or quorum (the third vote) [host]: ", |text| {
        if text.is_empty() { Ok(Role::Host) } else { Role::read(text) }
    })?;
    let question = match (role, machine.drives.len()) {
        (_, 1) => "\n2. Number of the drive [1]: ",
        (Role::QuorumServer, _) => "\n2. Number of the drive: ",
        (Role::Host, _) => "\n2. Drives: one number for everything, or two for the system and the VMs: ",
    };
    let chosen = ask(question, |text| choose(role, text, &machine.drives))?;

    let adapters: String = machine.adapters.iter().map(|adapter| format!("  {adapter}\n")).collect();
    let example = match &machine.adapters[..] {
        [first, _, ..] => {
            format!("name server and adapter, such as\n   192.0.2.11/24 192.0.2.1 192.0.2.53 {}", first.name)
        }
        _ => "name server, such as\n   192.0.2.11/24 192.0.2.1 192.0.2.53".to_owned(),
    };
    say(&format!("\nAdapters:\n{adapters}\n3. Fixed address, then optionally gateway, {example}"));
    let network = ask("   Address: ", |text| Network::typed(text, &machine.adapters))?;
    let password = password()?;
    let encrypts = match (role, machine.has_tpm) {
        (Role::QuorumServer, _) => false,
        (Role::Host, true) => {
            ask("\n5. Encrypt the data of the VMs? The TPM unlocks it at each boot [yes]: ", yes_or_no)?
        }
        (Role::Host, false) => {
            say("\nThis machine has no TPM 2.0, so its drives will NOT be encrypted.");
            say("For encryption, switch the TPM on in the firmware, and boot again.");
            false
        }
    };
    let plan = Plan::new(machine, chosen, network, password, encrypts)?;
    confirm(&plan).map(|()| plan)
}

fn choose(role: Role, text: &str, drives: &[Drive]) -> Result<Chosen> {
    let text = if text.is_empty() && drives.len() == 1 { "1" } else { text };
    let find = |word: &str| {
        let by_number = word.parse::<usize>().ok().and_then(|number| drives.get(number.checked_sub(1)?));
        let by_name = || drives.iter().find(|drive| drive.device.name.rsplit('/').next() == word.rsplit('/').next());
        by_number.or_else(by_name).with_context(|| format!("the list has no drive {word}"))
    };
    let named = text.split([' ', ',']).filter(|word| !word.is_empty()).map(find).collect::<Result<Vec<_>>>()?;
    match named[..] {
        [system] => Chosen::new(role, system, None),
        [system, vms] => Chosen::new(role, system, Some(vms)),
        _ => bail!("type one or two numbers from the list of drives. You can add more drives later"),
    }
}

fn password() -> Result<Password> {
    say("");
    loop {
        let typed = terminal::secret("4. Password for root (not shown): ")?;
        match Password::plain(&typed) {
            Ok(password) if terminal::secret("   The same again: ")? == typed => return Ok(password),
            Ok(_) => say("  these were two different passwords"),
            Err(error) => say(&format!("  {error}")),
        }
    }
}

fn yes_or_no(text: &str) -> Result<bool> {
    match text.to_lowercase().as_str() {
        "" | "y" | "yes" => Ok(true),
        "n" | "no" => Ok(false),
        _ => bail!("type yes or no"),
    }
}

/// The words have no letter that other keyboards have at another place, such as y and z.
fn confirm(plan: &Plan) -> Result<()> {
    say(&format!("\n{plan}"));
    let words = match plan.drives().map(Loss::of).max().unwrap_or(Loss::Nothing) {
        Loss::Nothing => "install",
        Loss::Data => "erase data",
        Loss::Replicas => {
            say("These can be the last copies of VMs. Check that the other host has them.");
            "erase replicas"
        }
    };
    terminal::forget_keys();
    ask(&format!("To begin, type \"{words}\": "), |text| {
        let is_same = text.trim_matches('"').to_lowercase().split_whitespace().eq(words.split(' '));
        ensure!(is_same, "nothing was erased. To change an answer, press Ctrl+C");
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::super::drives::Content;
    use super::super::plan::tests::drive;
    use super::*;

    #[test]
    fn enter_chooses_a_drive_only_if_there_is_no_other() {
        let mut drives = [drive("a", 100, Content::Blank), drive("b", 100, Content::Blank)];
        drives[1].device.name = "/dev/sdb".to_owned();
        assert!(choose(Role::Host, "", &drives[..1]).is_ok());
        for text in ["", "0", "3", "1 1", "1 2 1", "all"] {
            assert!(choose(Role::Host, text, &drives).is_err(), "{text}");
        }
        let both = Chosen::new(Role::Host, &drives[0], Some(&drives[1])).unwrap();
        assert!(
            ["1 2", "1, 2", "1 sdb", "1 /dev/sdb"]
                .iter()
                .all(|text| choose(Role::Host, text, &drives).unwrap() == both)
        );
    }
}
