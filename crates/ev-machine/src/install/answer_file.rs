//! Makes the plan of an unattended installation from the text of `evenkeel.toml`. No I/O.

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::Deserialize;

use super::drives::Drive;
use super::network::{self, Network};
use super::plan::{Chosen, Loss, Machine, Password, Plan, Role};

/// `docs/user/installer.md` describes each answer.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Answers {
    role: String,
    name: Option<String>,
    system_drive: String,
    vm_drive: Option<String>,
    #[serde(default)]
    erase_data_on: Vec<String>,
    address: String,
    gateway: Option<String>,
    #[serde(default)]
    name_servers: Vec<String>,
    adapter: Option<String>,
    root_password: Option<String>,
    root_password_hash: Option<String>,
    #[serde(default)]
    ssh_keys: Vec<String>,
    encrypt: Option<bool>,
}

pub fn plan(text: &str, machine: &Machine) -> Result<Plan> {
    let answers = parse(text)?;
    let role = Role::read(&answers.role)?;
    let drive = |serial: &str| allowed(serial, &answers.erase_data_on, &machine.drives);
    let chosen = Chosen::new(role, drive(&answers.system_drive)?, answers.vm_drive.as_deref().map(drive).transpose()?)?;
    let adapter = network::choose(answers.adapter.as_deref(), &machine.adapters);
    let name_servers: Vec<&str> = answers.name_servers.iter().map(String::as_str).collect();
    let network = Network::new(&answers.address, answers.gateway.as_deref(), &name_servers, adapter)?;
    ensure!(role != Role::Host || answers.encrypt.is_some(), "a host needs `encrypt = true` or `encrypt = false`");
    let mut plan = Plan::new(machine, chosen, network, password(&answers)?, answers.encrypt == Some(true))?;
    if let Some(name) = answers.name.map(|name| name.trim().to_lowercase()) {
        let is_good = ev_types::names::is_dns_name(&name) && !name.contains(['.', '_']);
        ensure!(is_good, "{name:?} is no name for a machine. Use letters, digits and dashes");
        plan.name = name;
    }
    if !answers.ssh_keys.is_empty() {
        plan.ssh_keys =
            ev_image::cloud_init::public_keys(answers.ssh_keys.join("\n").as_bytes()).context("ssh_keys")?;
    }
    Ok(plan)
}

/// Word processors bend quotation marks. The error quotes no line, because that could show the password.
fn parse(text: &str) -> Result<Answers> {
    let straight = text.replace(['“', '”', '„'], "\"").replace(['‘', '’'], "'").replace('\u{a0}', " ");
    toml::from_str(text).or_else(|_| toml::from_str(&straight)).map_err(|error| {
        let before = error.span().and_then(|span| straight.get(..span.start)).unwrap_or_default();
        let number = before.matches('\n').count();
        match straight.lines().nth(number).unwrap_or_default() {
            _ if error.message().starts_with("missing field") => anyhow!("{}", error.message()),
            line if line.trim_start().starts_with("root_password ")
                || line.trim_start().starts_with("root_password=") =>
            {
                anyhow!("line {}: write the password once, between single quotes", number + 1)
            }
            _ => anyhow!("line {}: {}", number + 1, error.message()),
        }
    })
}

/// The drive with this serial number, if an unattended installation may erase it.
fn allowed<'a>(serial: &str, erase_data_on: &[String], drives: &'a [Drive]) -> Result<&'a Drive> {
    let drive = match drives.iter().filter(|drive| drive.has_serial(serial)).collect::<Vec<_>>()[..] {
        [only] => only,
        [] => bail!("no drive of the list has the serial number {serial:?}"),
        _ => bail!("several drives have the serial number {serial:?}"),
    };
    match Loss::of(drive) {
        Loss::Nothing => Ok(drive),
        Loss::Data if erase_data_on.iter().any(|serial| drive.has_serial(serial)) => Ok(drive),
        Loss::Data => bail!("the drive {drive} has {}. To erase it, add: erase_data_on = [{serial:?}]", drive.content),
        Loss::Replicas => bail!("the drive {drive} has {}. Only a person at the machine can erase it", drive.content),
    }
}

fn password(answers: &Answers) -> Result<Password> {
    match (&answers.root_password, answers.root_password_hash.as_deref().map(str::trim)) {
        (Some(text), None) => Password::plain(text).context("root_password"),
        (None, Some(hash)) => {
            let is_plain = hash.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"$./=".contains(&byte));
            let length = hash.rsplit('$').next().unwrap_or_default().len();
            let is_whole = (hash.starts_with("$6$") && length == 86) || (hash.starts_with("$y$") && length == 43);
            let has_salt = hash.matches('$').count() >= 3;
            ensure!(
                is_plain && is_whole && has_salt,
                "root_password_hash is not what `openssl passwd -6` or `mkpasswd` prints"
            );
            Ok(Password::Hash(hash.to_owned()))
        }
        _ => bail!("give either root_password or root_password_hash"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::drives::Content;
    use super::super::network::tests::adapters;
    use super::super::plan::tests::drive;
    use super::*;

    /// The example in the manual.
    fn example() -> &'static str {
        let page = include_str!("../../../../docs/user/installer.md");
        page.split("```toml\n").nth(1).unwrap().split("```").next().unwrap()
    }

    fn machine(first: Content) -> Machine {
        let drives = vec![drive("S4EWNX0R123456", 240, first), drive("S6PYNJ0T654321", 2_000, Content::Blank)];
        Machine { drives, adapters: adapters(&[true]), has_tpm: true }
    }

    fn refusal(text: &str, machine: &Machine) -> String {
        format!("{:#}", plan(text, machine).unwrap_err())
    }

    #[test]
    fn the_example_works_as_windows_saves_it() {
        let (text, machine) = (example(), machine(Content::Blank));
        let clean = plan(text, &machine).unwrap();
        assert!(clean.encrypts && clean.has_bridge && clean.drives().count() == 2);
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let saved = [
            windows.clone().into_bytes(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.replace("= \"", "=\u{a0}“").replace('"', "”").into_bytes(),
            [b"# B\xfcro\r\n", text.as_bytes()].concat(),
            text.replace("S4EWNX0R", " s4ewnx0r").replace("\"host\"", "\"Host\"").into_bytes(),
        ];
        for bytes in saved {
            assert_eq!(plan(&ev_image::decode_text(&bytes), &machine).unwrap(), clean);
        }
    }

    #[test]
    fn each_mistake_is_named_and_no_message_shows_the_password() {
        let blank = machine(Content::Blank);
        for (right, wrong, words) in [
            ("encrypt = true", "", "encrypt = true"),
            ("encrypt", "encrpyt", "unknown field `encrpyt`"),
            ("S4EWNX0R123456", "", "no drive of the list"),
            ("S6PYNJ0T654321", "S4EWNX0R123456", "named twice"),
            ("\"alpha\"", "\"a\\nb\"", "no name for a machine"),
            ("\"host\"", "\"quorum\"", "only one drive"),
            ("root_password = '", "root_password = 918273645 #", "single quotes"),
            ("root_password = '", "root_password = \"918273645\\nroot:x\" #", "control characters"),
            ("root_password = '", "root_password_hash = '$6$918273645", "openssl passwd"),
            ("root_password = '", &format!("root_password_hash = '$6${}' #", "x".repeat(86)), "openssl passwd"),
        ] {
            let said = refusal(&example().replace(right, wrong), &blank);
            assert!(said.contains(words) && !said.contains("918273645"), "{wrong}: {said}");
        }
        assert!(refusal(example(), &Machine { has_tpm: false, ..blank }).contains("needs a TPM 2.0"));
        assert!(
            refusal(example(), &machine(Content::Data("ntfs".into()))).contains("erase_data_on = [\"S4EWNX0R123456\"]")
        );
    }

    fn contents() -> impl Strategy<Value = Content> {
        let all = [Content::Blank, Content::Unfinished, Content::Data(String::new()), Content::Unknown(String::new())];
        prop::sample::select([&all[..], &[Content::Evenkeel]].concat())
    }

    proptest! {
        #[test]
        fn an_answer_file_erases_only_named_drives_and_never_replicas(
            found in prop::collection::vec(("[a-d]?", contents()), 1..5),
            system in "[a-d]?",
            vms in prop::option::of("[a-d]"),
            erase in prop::collection::vec("[a-d]?", 0..4),
        ) {
            let drives = found.iter().map(|(serial, content)| drive(serial, 100, content.clone())).collect();
            let machine = Machine { drives, ..machine(Content::Blank) };
            let vm_drive = vms.iter().map(|serial| format!("vm_drive = '{serial}'")).collect::<String>();
            let text = format!(
                "role = 'host'\naddress = '192.0.2.11/24'\nencrypt = false\nroot_password_hash = '$6$salt${}'\n\
                 system_drive = '{system}'\nerase_data_on = {erase:?}\n{vm_drive}",
                "x".repeat(86)
            );
            let is_allowed = |serial: &String| match found.iter().filter(|(own, _)| own == serial).collect::<Vec<_>>()[..] {
                [(_, Content::Blank | Content::Unfinished)] => !serial.is_empty(),
                [(_, Content::Data(_))] => !serial.is_empty() && erase.contains(serial),
                _ => false,
            };
            let named: Vec<String> = [system.clone()].into_iter().chain(vms.clone()).collect();
            let expected = (named.iter().all(is_allowed) && vms != Some(system)).then_some(named);
            let erased = plan(&text, &machine).ok().map(|plan| plan.drives().filter_map(|drive| drive.device.serial.clone()).collect());
            prop_assert_eq!(erased, expected);
        }
    }
}
