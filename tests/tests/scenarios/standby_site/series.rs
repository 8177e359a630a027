//! Many rounds, while hosts of both pools die and the link is cut.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_lab::Direction;
use ev_tests::{TestLab, TinyImage};

use super::{LIMIT, Sites, VM};

const ROUNDS: usize = 100;
/// One fault for this number of rounds.
const ROUNDS_OF_FAULT: usize = 8;

#[test]
fn each_of_100_states_equals_its_snapshot() {
    let lab = TestLab::up(3, 1);
    let sites = Sites::create(&lab);
    sites.pool.ok("h1", &TinyImage::find().create_counting_arguments(VM));
    sites.ok("h1", "vm-protect shop --level 2 --wait");
    sites.ok("h1", "vm-start shop");
    sites.add("h3", "--every 5s");
    let (mut compared, mut changed_bytes) = (BTreeSet::new(), 0);
    for victim in ["h3", "h1", "link", "h2"].into_iter().cycle().take(ROUNDS.div_ceil(ROUNDS_OF_FAULT)) {
        for _ in 0..ROUNDS_OF_FAULT {
            changed_bytes += sites.next_round("h3").changed_bytes;
            compared.insert(sites.assert_equal());
        }
        sites.pool.wait_in_sync("h1", VM, LIMIT);
        // The fault meets a round whose files are staged.
        let staged = sites.folder("h3").join("receiving/round.json");
        let pause = |_: &u32| std::thread::sleep(Duration::from_millis(1));
        assert!((0..120_000).inspect(pause).any(|_| staged.exists()), "no round begins");
        if victim == "link" {
            ["h1", "h2"].iter().for_each(|host| lab.cut(host, "h3", None, Direction::BothWays).unwrap());
            sites.wait_for("h3", "standby-list", "does not answer", true);
            lab.heal().unwrap();
        } else {
            lab.kill(victim).and_then(|()| lab.start(victim)).unwrap();
        }
    }
    sites.next_round("h3");
    compared.insert(sites.assert_equal());
    assert!(compared.len() >= ROUNDS && changed_bytes > 0, "{compared:?}");
}
