//! Exchanges the repository of a target, as a person does with drives that take turns.

use ev_backup::order::{Answer, Cause, Work};

use crate::place::{Place, craft, disk, shell, with_place};

fn repository(place: &Place) -> String {
    let Ok(Answer::Opened { repository, .. }) = place.run(Work::Open { create: false }) else { panic!() };
    repository
}

#[test]
fn each_work_but_opening_refuses_another_repository_and_leaves_it_alone() {
    with_place(|mut place| {
        place.begin();
        place.target.repository = Some(repository(&place));
        place.store().unwrap();
        shell("mv repository own");
        assert_eq!(place.run(Work::List).unwrap_err().cause, Cause::NoRepository);
        let id = place.ids[0].clone();
        let refuses_all = |place: &Place| {
            let files = || shell("find repository -printf '%p %T@\\n' | sort");
            let before = files();
            for work in [
                place.next_backup(),
                Work::List,
                Work::Describe { id: id.clone() },
                Work::Restore { id: id.clone(), files: disk("restored") },
                Work::Forget { ids: vec![id.clone()], kept: Vec::new(), remains: Vec::new() },
                Work::Verify { percent: 100 },
            ] {
                let refusal = place.run(work.clone()).expect_err(&format!("{work:?}"));
                assert!(refusal.cause == Cause::OtherRepository, "{work:?}: {refusal:?}");
                assert!(refusal.text.contains("another repository is there"));
            }
            assert_eq!(files(), before);
        };
        shell(&format!("{} repository 'another key'", craft("repository")));
        refuses_all(&place);

        shell("rm -r repository; mv own repository");
        let own = place.target.repository.replace("0".repeat(64));
        refuses_all(&place);
        assert_eq!(Some(repository(&place)), own);
        place.target.repository = own;
        place.restore(1).unwrap();
    });
}
