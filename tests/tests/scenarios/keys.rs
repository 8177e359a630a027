//! A guest gets each key and each click, although checkpoints pause it all the time.

use ev_tests::{Pool, Stream, System, TestLab, TinyImage, use_console};

use crate::cds::{Cd, shell, until_printed};
use crate::firmware::another_boot;

/// Linux's numbers.
const DELETE_KEY: u16 = 111;
const LEFT_BUTTON: u16 = 272;

/// The guest writes the lines that are typed into `/typed`. Its client causes a checkpoint every few milliseconds.
fn listening_guest<'a>(lab: &'a TestLab, hardware: &[&str]) -> (System<'a>, Stream) {
    let started = System::start_in(lab, Pool::create(lab), &TinyImage::find_for_pc().checking_little(), 1, hardware)
        .with_client();
    shell(lab, "exec 3</dev/tty1; cat <&3 >/typed 2>&1 &");
    started
}

#[test]
fn a_text_arrives_whole_and_ctrl_alt_del_restarts_linux() {
    let lab = TestLab::up_with_qemu_10(2, 1);
    let (system, stream) = listening_guest(&lab, &[]);
    let (pool, boot_id) = (system.pool, system.boot_id());
    let refusal = pool.ev("h2", &["vm-keys", "tiny", "--text", "abcdefü"]).unwrap_err();
    assert!(refusal.message.contains("no key for character 7"), "{refusal}");
    let text = ('!'..='~').collect::<String>().repeat(3);
    pool.ok("h2", &["vm-keys", "tiny", "--text", &text, "Enter"]);
    until_printed(&lab, "cat /typed", &text);
    let audit = pool.ok("h1", &["audit-list"]) + &pool.ok("h1", &["event-list"]);
    assert!(audit.contains("keyboard") && !audit.contains("abcdef"), "{audit}");
    drop(stream);
    pool.ok("h1", &["vm-keys", "tiny", "Ctrl+Alt+Del"]);
    another_boot(&lab, &boot_id);
}

#[test]
fn a_person_clicks_types_pastes_and_changes_the_cd_in_the_console() {
    let lab = TestLab::up(2, 1);
    let (old, new) = (Cd::new(&lab, 1), Cd::new(&lab, 2));
    let (system, stream) = listening_guest(&lab, &["--windows", "--driver-cd", &old.path]);
    until_printed(&lab, "grep -c Tablet /proc/bus/input/devices", "1");
    shell(
        &lab,
        "echo 0 >/proc/sys/kernel/ctrl-alt-del; for one in /dev/input/event*; do cat $one >>/events 2>&1 & done",
    );
    use_console(&lab, "q1", system.pool, "anna", "screen.js", &new.path);
    // An event ends with its kind, its code and its value.
    let presses =
        |code| shell(&lab, &format!(r#"hexdump -v -e '12/2 "%u," "\n"' /events | grep -c ',1,{code},1,0,$'"#));
    let arrived = [shell(&lab, "cat /typed"), presses(LEFT_BUTTON), presses(DELETE_KEY)];
    assert_eq!(arrived, [&format!("{} <b>Pa$$word</b>", "0123456789".repeat(10)), "40", "1"]);
    new.assert_is_in_guest(&lab);
    system.unnoticed(stream, &["h1"]);
}
