//! What people type into `ev` arrives as they mean it.

use std::time::Duration;

use ev_api::backup::BackupView;
use ev_api::pool::TokenCreated;
use ev_api::schedule::ScheduleView;
use ev_tests::{Pool, TestLab, eventually};

const SIZES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/ev-image/tests/products/sizes-to-choose-from.ovf");
const NOTE: &str = "Kasse Büro\n<b>決算</b>\u{1b}[2J";

#[test]
fn an_appliance_gets_its_size_a_note_and_a_schedule_that_a_token_cannot_fill() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    let run = |line: &str| pool.ok("h1", &line.split(' ').collect::<Vec<_>>());
    pool.ok("h1", &["vm-import", " till ", SIZES, "--configuration", "Large"]);
    assert_eq!(
        pool.vm("h1", "till").disks.iter().map(|disk| disk.size_bytes >> 20).collect::<Vec<_>>(),
        [160, 320, 320]
    );

    pool.ok("h1", &["vm-set", "till", "--note", NOTE]);
    pool.ev("h1", &["vm-set", "till", "--note", &"ü".repeat(1_001)]).unwrap_err();
    run("vm-snapshot till --name first --wait");
    pool.ok("h1", &["snapshot-set", "till", "first", "--note", NOTE]);
    for shown in ["vm-show till", "snapshot-list till"].map(run) {
        assert!(shown.contains("Büro↵<b>決算") && !shown.contains('\u{1b}'), "{shown}");
    }
    run("user-add anna@example.org --role Administrator");
    pool.ev("h1", &["user-add", "Anna@example.org", "--role", "viewer"]).unwrap_err();

    run(&format!("backup-target-add nas {}", lab.outside("backups").display()));
    run("schedule-add nightly Backup --vm till --to nas --on mon-wed --at 2pm --time-zone utc --keep-last 1");
    assert_eq!(
        pool.json::<Vec<ScheduleView>>("h1", &["schedule-list"])[0].when,
        "every Monday, Tuesday, Wednesday at 14:00 (UTC)"
    );
    let token: TokenCreated = pool.json("h1", &["token-create", "--role", "Administrator"]);
    crate::backups::thief::with_token(pool, &token.token, "schedule-run nightly").unwrap();
    let backup = eventually("the backup", Duration::from_secs(90), || {
        pool.json::<Vec<BackupView>>("h1", &["backup-list"]).pop().ok_or_else(|| "none".to_owned())
    });
    assert_eq!(backup.schedule, None);
    run(&format!("backup-restore {} --name copy --wait", backup.id));
    assert_eq!(pool.vm("h1", "copy").note, NOTE);
}
