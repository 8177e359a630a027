//! Sizes, times and addresses, as people type them.

use std::net::SocketAddr;

pub use ev_api::typed::{NewSize, interval, memory_mib, new_size, rate, size};

/// `ADDRESS` or `ADDRESS:PORT`.
pub fn api_address(text: &str) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| text.parse().ok().map(|ip| SocketAddr::new(ip, crate::connect::API_PORT)))
}

/// The port at which quorum servers listen if nothing else is set.
const QUORUM_PORT: u16 = 7412;

/// The same for a quorum server.
pub fn quorum_address(text: &str) -> Result<SocketAddr, String> {
    let address = text.parse().ok().or_else(|| text.parse().ok().map(|ip| SocketAddr::new(ip, QUORUM_PORT)));
    address.ok_or_else(|| format!("{text:?} is not an address: give one such as 192.0.2.13 or 192.0.2.13:7412"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        assert_eq!(size("512"), Ok(512));
        assert_eq!(size("20G"), Ok(20 << 30));
        assert_eq!(size("1mib"), Ok(1 << 20));
        for text in ["4G", "4g", "4GB", "4 GiB", "4Gi", " 4G ", "4\u{a0}GB", "4096M", "4.0G"] {
            assert_eq!((size(text), memory_mib(text)), (Ok(4 << 30), Ok(4096)), "{text}");
        }
        assert_eq!([size("0.5T"), size("1,5G"), size("0.1M")], [Ok(512 << 30), Ok(1536 << 20), Ok(205 * 512)]);
        assert_eq!([memory_mib("4096"), memory_mib("4096 ")], [Ok(4096), Ok(4096)]);
        for bad in ["", "G", "1X", "-1G", "99999999999T", "1,500M", "1.5", "1.2.3G", "4G 4G", "4 0G", ".G"] {
            assert!(size(bad).is_err() && memory_mib(bad).is_err(), "{bad}");
        }
        assert!(size("0").is_err());
    }

    #[test]
    fn speeds_of_links() {
        use ev_api::typed::link_rate;
        for text in ["20Mbit", " 20 Mbit/s", "20mbps", "20Mb", "20000kbit"] {
            assert_eq!(link_rate(text), Ok(2_500_000), "{text}");
        }
        assert_eq!(["2M", "2 MB/s", "0"].map(|text| link_rate(text).unwrap()), [2 << 20, 2 << 20, 0]);
        assert!(["", "fast", "bit", "-1Mbit"].iter().all(|text| link_rate(text).is_err()));
    }

    #[test]
    fn intervals() {
        assert_eq!(interval("0"), Ok(0));
        assert_eq!(interval("90s"), Ok(90));
        assert_eq!(interval("7d"), Ok(604_800));
        for text in ["1h30m", "1h 30min", "1.5h", "90 minutes", " 90m ", "1H30m"] {
            assert_eq!(interval(text), Ok(5_400), "{text}");
        }
        assert_eq!([interval("2w"), interval("14 Days")], [Ok(1_209_600), Ok(1_209_600)]);
        for bad in ["", "d", "7", "-1h", "1h30", "3M", "1y", "1h-", "99999999999999999999s"] {
            assert!(interval(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn addresses() {
        assert_eq!(api_address("10.0.0.1").unwrap().to_string(), "10.0.0.1:7411");
        assert_eq!(api_address("10.0.0.1:80").unwrap().to_string(), "10.0.0.1:80");
        assert_eq!(api_address("nowhere"), None);
        assert_eq!(quorum_address("10.0.0.1").unwrap().to_string(), "10.0.0.1:7412");
        assert!(quorum_address("third").is_err());
    }
}
