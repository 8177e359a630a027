//! The licence of a pool: it is checked and shown, and nothing depends on it.

use ev_api::ErrorCode;
use ev_api::licence::{Licence, TEST_KEY};
use ev_api::routes::{CreateVm, ListAlerts, SetLicence, ShowLicence};

use crate::harness::{Host, is_code, refusal, small_vm};

#[tokio::test]
async fn a_licence_that_has_ended_is_shown_and_changes_nothing() {
    let host = Host::start(1);
    host.create_pool().await;
    let pool = host.local();
    assert_eq!(pool.ask(ShowLicence {}).await.unwrap().licence, None);
    let licence = Licence::signed("Example Ltd", "2020-12-31".parse().unwrap(), TEST_KEY).unwrap();
    let changed = Licence { holder: "Other Ltd".to_owned(), ..licence.clone() };
    is_code(&refusal(pool.ask(SetLicence { licence: changed }).await), ErrorCode::Invalid, "somebody has changed it");
    pool.ask(SetLicence { licence: licence.clone() }).await.unwrap();
    assert_eq!(pool.ask(ShowLicence {}).await.unwrap().licence, Some(licence));
    // Other alerts can begin at any time, for example about this machine. So the test looks only for the licence.
    let alerts = format!("{:?}", pool.ask(ListAlerts {}).await.unwrap());
    assert!(!alerts.to_lowercase().contains("licence"), "{alerts}");
    pool.ask(CreateVm { new: small_vm("db01") }).await.unwrap();
}
