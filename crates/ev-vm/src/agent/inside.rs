//! Reads what the guest agent says about its guest. Each text and each list is short afterwards, whatever the guest sends.

use std::net::IpAddr;

use ev_types::ids::MacAddress;
use ev_types::report::FileSystem;
use serde_json::Value;

use super::short_line;

/// Most addresses, and most file systems.
const LISTED_MAX: usize = 16;
/// These are always full.
const READ_ONLY: [&str; 5] = ["squashfs", "iso9660", "udf", "cdfs", "erofs"];

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn system(answer: &Value) -> Option<String> {
    // The registry of Windows 11 still has the name of Windows 10.
    if answer["version-id"] == "11"
        && let Some(name) = answer["pretty-name"].as_str()
    {
        return Some(short_line(&name.replace("Windows 10", "Windows 11")));
    }
    answer["pretty-name"].as_str().or_else(|| answer["name"].as_str()).map(short_line)
}

/// Leaves out the guest's own interfaces, such as the bridges of containers.
pub(super) fn addresses(answer: &Value, macs: &[MacAddress]) -> Vec<IpAddr> {
    let mac = |interface: &Value| interface["hardware-address"].as_str()?.parse::<MacAddress>().ok();
    let adapters = items(answer).filter(|interface| mac(interface).is_some_and(|mac| macs.contains(&mac)));
    let addresses = adapters.flat_map(|interface| items(&interface["ip-addresses"]));
    addresses.filter_map(|address| address["ip-address"].as_str()?.parse().ok()).take(LISTED_MAX).collect()
}

pub(super) fn file_systems(answer: &Value) -> Vec<FileSystem> {
    let mut devices = std::collections::BTreeSet::new();
    let is_read_only = |found: &Value| READ_ONLY.contains(&&*found["type"].as_str().unwrap_or_default().to_lowercase());
    // A file system can be mounted in several places.
    let wanted = items(answer).filter(|found| !is_read_only(found) && devices.insert(found["name"].as_str()));
    let read = |found: &Value| {
        let (total_bytes, used_bytes) = (found["total-bytes"].as_u64()?, found["used-bytes"].as_u64()?);
        let path = short_line(found["mountpoint"].as_str()?);
        Some(FileSystem { path, total_bytes, free_bytes: total_bytes.saturating_sub(used_bytes) })
    };
    let mut listed: Vec<FileSystem> = wanted.filter_map(read).take(LISTED_MAX).collect();
    listed.sort_by(|one, other| one.path.cmp(&other.path));
    listed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_addresses_of_the_vms_adapters_and_file_systems_that_can_fill_are_taken() {
        let interface =
            |mac, ip| json!({"hardware-address": mac, "ip-addresses": [{"ip-address": ip}, {"ip-address": 7}]});
        let interfaces =
            json!([interface("52:54:00:00:00:01", "192.0.2.7"), interface("02:42:00:00:00:01", "172.17.0.1")]);
        let expected: IpAddr = "192.0.2.7".parse().unwrap();
        assert_eq!(addresses(&interfaces, &[MacAddress([0x52, 0x54, 0, 0, 0, 1])]), [expected]);

        let mounted = |name, path, kind| json!({"name": name, "mountpoint": path, "type": kind, "total-bytes": 9, "used-bytes": 2});
        let answer =
            json!([mounted("b", "/\x1b[2J", "ext4"), mounted("b", "/again", "ext4"), mounted("c", "D:", "CDFS"), {}]);
        assert_eq!(file_systems(&answer), [FileSystem { path: "/ [2J".to_owned(), total_bytes: 9, free_bytes: 7 }]);
        let many: Value = (0..1000).map(|number| json!({"name": number.to_string(), "mountpoint": "x".repeat(9999), "total-bytes": 1, "used-bytes": 5})).collect();
        assert!(serde_json::to_string(&file_systems(&many)).unwrap().len() < 5000);
        assert_eq!((system(&json!(3)), addresses(&json!("x"), &[])), (None, Vec::new()));
    }

    #[test]
    fn windows_11_is_not_shown_as_windows_10() {
        let name =
            |version| system(&serde_json::json!({"pretty-name": "Windows 10 Pro", "version-id": version})).unwrap();
        assert_eq!([name("10"), name("11")], ["Windows 10 Pro", "Windows 11 Pro"]);
    }
}
