//! Finds a firewall that drops the frames of guests. With the module `br_netfilter`, which Docker loads, Linux applies the rules for
//! routed packets to bridged ones too. ARP still passes, so the probe of an uplink does not notice it.

use std::process::Command;

use ev_core::troubles::Firewall;

/// Runs `iptables` and `nft`, if they are installed. Blocks.
#[must_use]
pub fn find() -> Option<Firewall> {
    let output = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output().ok().filter(|output| output.status.success());
        output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
    };
    let is_on = |tables: &&str| {
        std::fs::read_to_string(format!("/proc/sys/net/bridge/bridge-nf-call-{tables}"))
            .is_ok_and(|on| on.trim() == "1")
    };
    let filtering: Vec<&str> = ["iptables", "ip6tables"].into_iter().filter(is_on).collect();
    let of_tables = filtering.iter().find_map(|tables| in_iptables(tables, &output(tables, &["-S", "FORWARD"])));
    of_tables.or_else(|| in_nftables(&output("nft", &["--terse", "list", "ruleset"]), &filtering))
}

/// Whether somebody has written a rule for bridges. Then the firewall is as that person wants it.
fn knows_bridges(rules: &str) -> bool {
    rules.contains("physdev") || rules.contains(crate::config::BRIDGE_PREFIX.trim_end_matches('-'))
}

/// `rules` is what `iptables -S FORWARD` prints.
fn in_iptables(program: &str, rules: &str) -> Option<Firewall> {
    let drops_all = |rule: &str| {
        ["-P FORWARD DROP", "-A FORWARD -j DROP", "-A FORWARD -j REJECT"].iter().any(|all| rule.starts_with(all))
    };
    (rules.lines().any(drops_all) && !knows_bridges(rules)).then(|| Firewall {
        why: format!(
            "the chain FORWARD of {program} drops packets, and Linux applies it to bridges (Docker and ufw set that up)"
        ),
        repair: format!("{program} -I FORWARD -m physdev --physdev-is-bridged -j ACCEPT"),
    })
}

/// `ruleset` is what `nft list ruleset` prints. `filtering`: the tables of `br_netfilter` that are on.
fn in_nftables(ruleset: &str, filtering: &[&str]) -> Option<Firewall> {
    let chains = format!("\n{ruleset}");
    let chains = chains.split("\ntable ").skip(1).flat_map(|table| {
        let name = table.split(" {").next().unwrap_or_default();
        table.split("\tchain ").skip(1).map(move |chain| (name, chain))
    });
    chains.into_iter().find_map(|(table, chain)| {
        let drops_all = |rule: &str| rule.ends_with("policy drop;") || rule == "drop" || rule.starts_with("reject");
        if !chain.contains("hook forward") || !chain.lines().map(str::trim).any(drops_all) || knows_bridges(chain) {
            return None;
        }
        let name = chain.split(' ').next()?;
        let switch_off = |tables: &[&str]| {
            let on = tables
                .iter()
                .filter(|one| filtering.contains(one))
                .map(|one| format!(" net.bridge.bridge-nf-call-{one}=0"));
            Some(on.collect::<String>()).filter(|on| !on.is_empty()).map(|on| format!("sysctl -w{on}"))
        };
        let repair = match table.split(' ').next()? {
            "ip" => switch_off(&["iptables"]),
            "ip6" => switch_off(&["ip6tables"]),
            "inet" => switch_off(&["iptables", "ip6tables"]),
            "bridge" => (!chain.contains("accept\n")).then(|| format!("nft insert rule {table} {name} accept")),
            _ => None,
        };
        let why = format!("the chain {name} in the table {table} of nftables drops packets that cross a bridge");
        Some(Firewall { why, repair: repair? })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_of_docker_are_found_until_bridged_frames_are_accepted() {
        let docker = "-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n-A FORWARD -i docker0 -o docker0 -j ACCEPT\n";
        let repair = in_iptables("iptables", docker).unwrap().repair;
        assert_eq!(in_iptables("iptables", &format!("{docker}{}\n", repair.replace("iptables -I", "-A"))), None);
        assert_eq!(in_iptables("iptables", "-P FORWARD ACCEPT\n-A FORWARD -s 192.0.2.1/32 -j DROP\n"), None);
    }

    #[test]
    fn a_chain_of_nftables_counts_only_if_it_sees_bridged_frames_and_drops_them_all() {
        let found = |family: &str, hook: &str, end: &str, filtering: &[&str]| {
            let rules = format!(
                "table {family} own {{\n\tchain out {{\n\t\ttype filter hook {hook} priority 0; {end}\n\t}}\n}}\n"
            );
            in_nftables(&rules, filtering).map(|found| found.repair)
        };
        let off = Some("sysctl -w net.bridge.bridge-nf-call-iptables=0".to_owned());
        assert_eq!(found("inet", "forward", "policy drop;", &["iptables"]), off);
        assert_eq!(found("ip", "forward", "policy accept;\n\t\treject with icmp host-prohibited", &["iptables"]), off);
        assert_eq!(found("inet", "forward", "policy drop;", &[]), None);
        assert_eq!(found("inet", "input", "policy drop;", &["iptables"]), None);
        assert_eq!(found("inet", "forward", "policy accept;", &["iptables"]), None);
        assert_eq!(found("bridge", "forward", "policy drop;", &[]).unwrap(), "nft insert rule bridge own out accept");
    }
}
