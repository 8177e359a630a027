//! Disks on storages, devices and files that existed before: mirrored, taken over, away and back, and never overwritten by mistake.

use std::fs;
use std::time::Duration;

use ev_api::vm::{DiskView, VmView};
use ev_tests::{LoopDevice, Pool, Protected, TestLab, TinyImage, eventually};

const LIMIT: Duration = Duration::from_secs(120);
const DISK_BYTES: usize = 64 << 20;

#[test]
fn a_vm_on_a_device_and_a_storage_survives_takeovers_and_a_storage_that_is_away() {
    let lab = TestLab::up(2, 1);
    let device =
        LoopDevice::new(&lab.plan().node_dir(lab.plan().node("h1").expect("a host")).join("device"), 256 << 20);
    let fast = lab.further("h2", "fast");
    fs::create_dir(&fast).expect("a new folder");
    let pool = Pool::create(&lab);
    pool.ok("h1", &["storage-add", "fast", "--path", &fast.display().to_string(), "--host", "h2"]);
    let mut arguments = TinyImage::find().create_arguments("tiny", "256M", TinyImage::ADDRESS);
    let size = arguments.iter().position(|word| word == "--disk").expect("it has a disk");
    let places = ["--existing-disk", &format!("h1:{}", device.0), "--storage", "fast"].map(str::to_owned);
    arguments.splice(size..size + 2, places).for_each(drop);
    let (protected, load) = Protected::created(&lab, pool, &arguments);
    let view = protected.in_sync("h1");
    let place = |host: &str| view.disks[0].replicas.iter().find(|one| one.host == host).map(|one| one.place.as_str());
    assert_eq!((place("h1"), place("h2")), (Some(device.0.as_str()), Some("fast")));
    protected.fill(200, 8, 1);

    let takeover = protected.kill_active(&load, "h2");
    protected.check(200, 8, 1);
    protected.bring_back(&takeover);

    // At the start of the host its storage is not mounted: only the empty folder is there.
    let away = lab.kill_and_unmount("h2", &fast);
    load.wait_for_more(50, LIMIT);
    lab.start("h2").expect("starts");
    eventually("an alert that names the storage", LIMIT, || {
        let alerts = pool.ev("h1", &["alert-list", "--output", "json"]).map_err(|failure| failure.to_string())?;
        if alerts.contains("not mounted") { Ok(()) } else { Err(alerts) }
    });
    load.wait_for_more(50, LIMIT);
    assert_eq!(fs::read_dir(&fast).expect("it is there").count(), 0, "nothing is made in the folder");

    fs::remove_dir(&fast).and_then(|()| fs::rename(&away, &fast)).expect("it is mounted again");
    let view = protected.in_sync("h1");
    assert!(view.disks.iter().filter_map(|disk| disk.copy.as_ref()).all(|copy| !copy.full), "{view:?}");
    lab.kill("h1").expect("dies");
    load.wait_for_more(50, LIMIT);
    protected.check(200, 8, 1);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
}

/// No two MiB of it are alike, nor the contents of two seeds.
fn content(seed: u8) -> Vec<u8> {
    let mut content = vec![0; DISK_BYTES];
    for (number, mib) in (0_u8..).zip(content.chunks_mut(1 << 20)) {
        mib.fill(seed ^ number);
    }
    content
}

#[test]
fn a_disk_with_data_becomes_a_protected_vm_and_the_wrong_direction_is_refused() {
    let lab = TestLab::up(2, 1);
    let (source, target) = (lab.further("h1", "db.raw"), lab.further("h2", "db.raw"));
    let (data, old) = (content(1), content(0x80));
    fs::write(&source, &data).and_then(|()| fs::write(&target, &old)).expect("there is room");
    let pool = Pool::create(&lab);
    let (from, to) = (format!("h1:{}", source.display()), format!("h2:{}", target.display()));
    let create = |name: &str, more: [&str; 2]| {
        let words = ["vm-create", name, "--memory", "64", "--existing-disk", &from];
        pool.ev("h1", &[&words[..], &more].concat())
    };

    let refused = create("db", ["--replica", &to]).expect_err("it would overwrite data").message;
    for part in [from.as_str(), &to, "64 MiB", "last changed", "--overwrite"] {
        assert!(refused.contains(part), "{part}: {refused}");
    }
    assert!(fs::read(&source).expect("it is there") == data && fs::read(&target).expect("it is there") == old);
    assert!(pool.json::<Vec<VmView>>("h1", &["vm-list"]).is_empty(), "nothing was changed");

    // A person notices the mistake while the copy is under way.
    create("db", ["--overwrite", &to]).expect("the person has agreed");
    pool.ok("h1", &["pool-set", "--copy-rate", "4M"]);
    pool.ok("h1", &["vm-protect", "db", "--level", "2"]);
    eventually("a copy that has overwritten something", LIMIT, || {
        let found = fs::read(&target).map_err(|error| error.to_string())?;
        let disks: Vec<DiskView> = pool.try_json("h1", &["disk-show", "db"]).map_err(|failure| failure.to_string())?;
        let is_under_way = disks.iter().any(|disk| disk.copy.as_ref().is_some_and(|copy| copy.running));
        if is_under_way && found != old { Ok(()) } else { Err(format!("{disks:?}")) }
    });
    pool.ok("h1", &["vm-unprotect", "db"]);
    eventually("the old content", LIMIT, || {
        let found = fs::read(&target).map_err(|error| error.to_string())?;
        if found == old { Ok(()) } else { Err("it is not back".to_owned()) }
    });

    pool.ok("h1", &["pool-set", "--copy-rate", "0"]);
    pool.ok("h1", &["vm-protect", "db", "--level", "2", "--wait"]);
    assert!(fs::read(&target).expect("it is there") == data, "the content is on both sides");
    let (more, more_data) = (lab.further("h1", "more.raw"), content(0x40));
    fs::write(&more, &more_data).expect("there is room");
    pool.ok("h1", &["disk-add", "db", "--existing-disk", &format!("h1:{}", more.display())]);
    pool.ok("h1", &["vm-sync", "db", "--wait"]);
    let vm: VmView = pool.json("h1", &["vm-show", "db"]);
    let state = lab.plan().state_dir(lab.plan().node("h2").expect("a host"));
    let copy = state.join("vms").join(vm.uuid.to_string()).join("disk-1.raw");
    assert!(fs::read(&copy).expect("it is there") == more_data, "the other host has a copy");
    pool.ok("h1", &["disk-remove", "db", "1", "--yes"]);
    let vm: VmView = pool.json("h1", &["vm-show", "db"]);
    assert!(vm.removed_disks.len() == 1 && copy.exists(), "the copy is kept: {:?}", vm.removed_disks);
    pool.ok("h1", &["disk-purge", "db", "1", "--yes"]);
    eventually("the copy to be deleted", LIMIT, || if copy.exists() { Err("it is there".to_owned()) } else { Ok(()) });
    assert!(fs::read(&more).expect("it is there") == more_data, "the person keeps the disk");

    let used = create("second", ["--host", "h1"]).expect_err("a VM has it").message;
    assert!(used.contains("in use"), "{used}");

    // Evenkeel removes only what it has made.
    pool.ok("h1", &["vm-delete", "db", "--yes"]);
    pool.ok("h1", &["vm-purge", "db", "--yes"]);
    eventually("the disk to be free", LIMIT, || create("second", ["--host", "h1"]));
    assert!(fs::read(&source).expect("it is there") == data && fs::read(&target).expect("it is there") == data);
}

#[test]
fn old_data_is_not_put_back_on_a_drive_that_another_vm_has_got_meanwhile() {
    let lab = TestLab::up(2, 1);
    let (source, target) = (lab.further("h1", "db.raw"), lab.further("h2", "db.raw"));
    let (aside, old) = (target.with_extension("aside"), content(0x80));
    fs::write(&source, content(1)).and_then(|()| fs::write(&target, &old)).unwrap();
    let pool = Pool::create(&lab);
    let (from, to) = (format!("h1:{}", source.display()), format!("h2:{}", target.display()));
    pool.ok("h1", &["vm-create", "db", "--memory", "64", "--existing-disk", &from, "--overwrite", &to]);
    pool.ok("h1", &["pool-set", "--copy-rate", "1M"]);
    pool.ok("h1", &["vm-protect", "db", "--level", "2"]);
    eventually("the copy to begin", LIMIT, || if fs::read(&target).unwrap() == old { Err("not yet") } else { Ok(()) });
    fs::rename(&target, &aside).unwrap();
    pool.ok("h1", &["vm-delete", "db", "--yes", "--force"]);
    pool.ok("h1", &["vm-purge", "db", "--yes"]);
    wait_for_words(pool, &["host-list"], "still keeps the old data");

    let (new, moved) = (content(0x40), format!("h2:{}", aside.display()));
    fs::write(&aside, &new).unwrap();
    pool.ok("h1", &["vm-create", "web", "--memory", "64", "--host", "h2", "--existing-disk", &moved]);
    fs::rename(&aside, &target).unwrap();
    wait_for_words(pool, &["host-list"], "belongs to web now");
    assert!(fs::read(&target).unwrap() == new);
}

#[test]
fn drives_that_swap_their_names_are_found_and_the_advice_overwrites_no_other_vm() {
    let lab = TestLab::up(2, 1);
    let (pool, folder) = (Pool::create(&lab), lab.outside("drives"));
    let [a, b, new] = ["a", "b", "new"].map(|name| LoopDevice::new(&folder.join(name), 64 << 20));
    let call = |name: &str, drive: &LoopDevice| {
        let _ = fs::remove_file(folder.join(name));
        std::os::unix::fs::symlink(&drive.0, folder.join(name)).unwrap();
        format!("h2:{}", folder.join(name).display())
    };
    let source = lab.further("h1", "a.raw");
    fs::write(&source, content(1)).and_then(|()| fs::write(&b.0, content(0x80))).unwrap();
    let (from, sdb, sdc) = (format!("h1:{}", source.display()), call("sdb", &a), call("sdc", &b));
    pool.ok("h1", &["vm-create", "a", "--memory", "64", "--existing-disk", &from, "--replica", &sdb]);
    pool.ok("h1", &["vm-protect", "a", "--level", "2", "--wait"]);
    // This drive is the only copy of b.
    pool.ok("h1", &["vm-create", "b", "--memory", "64", "--host", "h2", "--existing-disk", &sdc]);
    pool.ok("h1", &["vm-start", "a", "--wait"]);
    let overwrite = |path: &str| pool.ev("h1", &["vm-protect", "a", "--level", "2", "--overwrite", path]);

    lab.kill("h2").unwrap();
    pool.wait_vm("h1", "a", "the loss of a replica", LIMIT, |vm| vm.standby.is_none());
    let _ = (call("sdb", &b), call("sdc", &a));
    lab.start("h2").unwrap();
    pool.wait_in_sync("h1", "a", LIMIT);
    let refusal = overwrite(&sdb).unwrap_err().message;
    assert!(refusal.contains("belongs to a disk of b"), "{refusal}");
    wait_for_words(pool, &["event-list"], &format!("its drive on h2 is now {},", a.0));
    wait_for_words(pool, &["disk-show", "b"], &format!("\"{}\"", b.0));
    pool.ok("h1", &["vm-start", "b", "--wait"]);
    pool.ok("h1", &["vm-force-off", "b", "--wait"]);

    lab.kill("h2").unwrap();
    pool.wait_vm("h1", "a", "the loss of a replica", LIMIT, |vm| vm.standby.is_none());
    drop(a);
    lab.start("h2").unwrap();
    let alerts = wait_for_words(pool, &["alert-list"], "a can't use its drive on h2");
    assert!(alerts.contains("ev vm-protect a --level 2 --overwrite HOST:NEW-DRIVE"), "{alerts}");
    assert!(overwrite(&sdb).unwrap_err().message.contains("belongs to a disk of b"));
    overwrite(&format!("h2:{}", new.0)).unwrap();
    pool.wait_in_sync("h1", "a", LIMIT);
    assert!(fs::read(&new.0).unwrap() == content(1) && fs::read(&b.0).unwrap() == content(0x80));
}

fn wait_for_words(pool: Pool<'_>, arguments: &[&str], words: &str) -> String {
    eventually(words, LIMIT, || {
        let said =
            pool.ev("h1", &[arguments, &["--output", "json"]].concat()).map_err(|failure| failure.to_string())?;
        if said.contains(words) { Ok(said) } else { Err(said) }
    })
}
