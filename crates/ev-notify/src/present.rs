//! Says how the pool is when a message leaves, in the console's words. Events alone say only how it was.

use std::cmp::Reverse;
use std::sync::Arc;

use ev_api::vm::{DesiredState, Health, PowerState, VmView};
use ev_core::pool::{Alert, Causes, Event, EventKind, PoolState, Severity};

/// More VMs are counted instead of named.
const NAMES_MAX: usize = 3;
/// More causes are counted.
const CAUSES_MAX: usize = 10;

/// What the sentence about a VM needs.
#[derive(Debug, Clone)]
pub struct Guest {
    pub name: String,
    pub desired: DesiredState,
    pub power: PowerState,
    pub health: Health,
}

impl From<VmView> for Guest {
    fn from(vm: VmView) -> Self {
        Self { name: vm.name, desired: vm.desired, power: vm.power, health: vm.health }
    }
}

impl Guest {
    fn is_wanted(&self) -> bool {
        !matches!(self.desired, DesiredState::Shutdown | DesiredState::ForceOff)
    }

    /// It can still run, and can ignore the request.
    fn must_reboot(&self) -> bool {
        self.power == PowerState::Stopping && self.desired != DesiredState::Running
    }
}

/// An alert that is no consequence of another one.
#[derive(Debug, Clone)]
pub(crate) struct Cause {
    pub title: String,
    pub severity: Severity,
    /// The message has an event of this alert, or of one of its consequences.
    pub is_news: bool,
    text: String,
    action: String,
    /// A line with the address of its section in the manual, or nothing.
    help: String,
}

/// The causes that a message is about, all critical ones, and the state of the VMs.
#[derive(Debug, Clone)]
pub(crate) struct Present {
    /// The worst one is first.
    pub causes: Vec<Cause>,
    pub vms: String,
}

impl Present {
    pub fn of(state: &PoolState, guests: &[Guest], events: &[Arc<Event>]) -> Self {
        let known = Causes::of(state, &state.alerts);
        let began = events.iter().filter_map(|event| match &event.kind {
            Some(EventKind::AlertBegan { alert }) => Some((alert.key(), alert)),
            _ => None,
        });
        let standing = began.filter(|(key, _)| state.alerts.contains_key(key));
        let news: Vec<String> =
            standing.map(|(key, kind)| known.cause_of(&key, kind).map_or(key, str::to_owned)).collect();
        let causes = state.alerts.iter().filter_map(|(key, alert)| {
            let (story, is_news) = (known.story(key, alert), news.contains(key));
            let has_title = story.message.starts_with(&story.title);
            let text = if has_title { story.message } else { format!("{}: {}", story.title, story.message) };
            let is_shown = story.consequence_of.is_none() && (is_news || alert.severity == Severity::Error);
            let (title, action) = (story.title, story.action);
            is_shown.then_some(Cause {
                title,
                severity: alert.severity,
                is_news,
                text,
                action,
                help: help(state, alert).unwrap_or_default(),
            })
        });
        let mut causes: Vec<Cause> = causes.collect();
        causes.sort_by_key(|cause| Reverse((cause.severity, cause.is_news)));
        Self { causes, vms: sentence(guests) }
    }

    /// Causes with the same advice stand together, above that advice.
    pub fn text(&self) -> String {
        let mut groups: Vec<(String, &Cause)> = Vec::new();
        for cause in self.causes.iter().take(CAUSES_MAX) {
            match groups.iter_mut().find(|(_, first)| first.action == cause.action) {
                Some((texts, _)) => *texts += &format!("\n{}", cause.text),
                None => groups.push((cause.text.clone(), cause)),
            }
        }
        let mut text = groups.iter().fold(String::new(), |all, (texts, first)| {
            all + texts + "\nTo do: " + &first.action + "\n" + &first.help + "\n"
        });
        if self.causes.len() > CAUSES_MAX {
            text += &format!("There are {} more alerts.\n\n", self.causes.len() - CAUSES_MAX);
        }
        format!("Now: {text}{}\n\n", self.vms)
    }
}

/// Names a host that no alert is about, if there is one.
fn help(state: &PoolState, alert: &Alert) -> Option<String> {
    let worst = |name: &str| state.alerts.values().filter(|one| one.object == name).map(|one| one.severity).max();
    let host = state.hosts().min_by_key(|host| worst(&host.name))?.api?;
    let kind = serde_json::to_value(&alert.kind).ok()?;
    Some(format!("Help: https://{host}{}#{}\n", ev_api::event::ALERTS_PAGE, kind["kind"].as_str()?))
}

fn sentence(guests: &[Guest]) -> String {
    let wanted: Vec<&Guest> = guests.iter().filter(|guest| guest.is_wanted()).collect();
    let say = |fits: fn(&Guest) -> bool, [one, many]: [&str; 2]| {
        let names: Vec<&str> = wanted.iter().filter(|guest| fits(guest)).map(|guest| guest.name.as_str()).collect();
        match names[..] {
            [] => None,
            [name] => Some(format!("{name} {one}.")),
            [ref first @ .., last] if names.len() <= NAMES_MAX => {
                Some(format!("{} and {last} {many}.", first.join(", ")))
            }
            _ => Some(format!("{} VMs {many}.", names.len())),
        }
    };
    let down = say(|guest| guest.power == PowerState::Paused, ["is paused", "are paused"]);
    let unknown =
        say(|guest| guest.power == PowerState::Unknown, ["is in an unknown state", "are in an unknown state"]);
    // A guest that has ended, and must run, waits for its next start.
    let starting = say(
        |guest| {
            matches!(guest.power, PowerState::Off | PowerState::Starting | PowerState::Stopping) && !guest.must_reboot()
        },
        ["does not run yet", "do not run yet"],
    );
    let rebooting = say(Guest::must_reboot, ["is asked to reboot", "are asked to reboot"]);
    let weak = say(
        |guest| guest.power == PowerState::Running && guest.health != Health::Good,
        ["is less protected than promised", "are less protected than promised"],
    );
    let (all_run, promise) = match wanted[..] {
        [] if guests.is_empty() => return "This pool has no VMs yet.".to_owned(),
        [] => return "No VM is meant to run.".to_owned(),
        [one] => (format!("{} runs.", one.name), "It is as protected as its level promises."),
        _ => (format!("All {} VMs run.", wanted.len()), "Each is as protected as its level promises."),
    };
    if wanted.iter().all(|guest| guest.power == PowerState::Running) {
        return format!("{all_run} {}", weak.as_deref().unwrap_or(promise));
    }
    [down, unknown, starting, rebooting, weak].into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_advice_is_given_once() {
        let cause = |(text, action): (&str, &str)| Cause {
            title: text.to_owned(),
            severity: Severity::Error,
            is_news: true,
            text: text.to_owned(),
            action: action.to_owned(),
            help: String::new(),
        };
        let causes = [("a waits", "make room"), ("h2 is hot", "cool it"), ("b waits", "make room")].map(cause).into();
        let text = Present { causes, vms: "a and b are paused.".to_owned() }.text();
        let wanted = "Now: a waits\nb waits\nTo do: make room\n\nh2 is hot\nTo do: cool it\n\na and b are paused.\n\n";
        assert_eq!(text, wanted);
    }

    #[test]
    fn the_sentence_promises_protection_only_if_each_vm_has_it() {
        let say = |states: &[(PowerState, Health)]| {
            let guest = |(&(power, health), name): (&(PowerState, Health), char)| Guest {
                name: name.to_string(),
                desired: DesiredState::Running,
                power,
                health,
            };
            sentence(&states.iter().zip('a'..).map(guest).collect::<Vec<_>>())
        };
        let (good, paused) = ((PowerState::Running, Health::Good), (PowerState::Paused, Health::Down));
        assert_eq!(say(&[good; 2]), "All 2 VMs run. Each is as protected as its level promises.");
        assert_eq!(say(&[(PowerState::Running, Health::Degraded)]), "a runs. a is less protected than promised.");
        assert_eq!(say(&[paused, good, paused]), "a and c are paused.");
        assert_eq!(say(&[(PowerState::Stopping, Health::Good)]), "a does not run yet.");
        let (name, power) = ("a".to_owned(), PowerState::Stopping);
        let rebooting = Guest { name, desired: DesiredState::Reboot, power, health: Health::Good };
        assert_eq!(sentence(&[rebooting]), "a is asked to reboot.");
        assert_eq!(say(&[(PowerState::Unknown, Health::Down); 4]), "4 VMs are in an unknown state.");
    }
}
