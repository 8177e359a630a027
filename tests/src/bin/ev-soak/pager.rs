//! A receiver in the format of PagerDuty, which gets each alert when it begins and when it is over.

use std::collections::BTreeMap;
use std::fs;

use ev_tests::{Pool, Server, TestLab, eventually};
use serde_json::Value;

use crate::checks::EMULATED;
use crate::site::LIMIT;

const PORT: u16 = 8080;
const KEY: &str = "0123456789abcdef0123456789abcdef";
const ANSWER: &str = r#"202 {"status":"success"}"#;

/// One server for each start of its machine, the newest last.
pub struct Pager(Vec<Server>);

impl Pager {
    pub fn add(lab: &TestLab, pool: Pool<'_>) -> Self {
        let pager = Self(vec![Server::chat(lab, PORT, ANSWER)]);
        let (url, key) =
            (format!("http://{}", Server::at(lab, PORT)), lab.outside("pager").join("key").display().to_string());
        fs::write(&key, KEY).expect("there is room");
        pool.ok("h1", &["notify-add", "webhook", &url, "--format", "pagerduty", "--secret-file", &key]);
        pager
    }

    /// The server's machine has had a power cut.
    pub fn start_again(&mut self, lab: &TestLab) {
        self.0.push(Server::chat(lab, PORT, ANSWER));
    }

    /// The pool is healthy, so the pager must have no open alert. Returns the number of alerts that it has got.
    pub fn check(&self) -> usize {
        eventually("the pager to learn that each alert is over", LIMIT, || {
            let (mut open, mut count) = (BTreeMap::new(), 0);
            for message in self.0.iter().flat_map(Server::messages) {
                let body = serde_json::from_str::<Value>(&message).expect("it is JSON")["body"].take();
                let key = body["dedup_key"].to_string();
                if body["event_action"] == "resolve" {
                    open.remove(&key);
                } else if is_of_alert(&body) {
                    count += 1;
                    open.insert(key, body["payload"]["summary"].to_string());
                }
            }
            if open.is_empty() { Ok(count) } else { Err(format!("{open:?}")) }
        })
    }
}

/// Only alerts have advice. Critical events page, too, but a person must resolve them.
fn is_of_alert(body: &Value) -> bool {
    let payload = &body["payload"];
    payload["custom_details"]["to do"].is_string() && !payload["summary"].to_string().contains(EMULATED)
}
