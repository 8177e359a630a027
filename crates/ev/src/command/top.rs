//! `top`: the whole pool, as it is now.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use ev_api::client::Client;
use ev_api::event::AlertView;
use ev_api::host::HostView;
use ev_api::job::{JobState, JobView};
use ev_api::pool::PoolView;
use ev_api::stream::{Line, Object, ObjectId, VmFigures};
use ev_api::vm::VmView;
use jiff::Timestamp;
use tokio::signal::unix::{Signal, SignalKind, signal};
use uuid::Uuid;

use crate::args::Format;
use crate::exit::Failure;
use crate::output::{self, bytes, or_dash, table, time, word};
use crate::stream::Stream;

/// Back to the first place, and clears what is below.
const REDRAW: &str = "\x1b[H\x1b[J";
const OTHER_SCREEN: &str = "\x1b[?1049h";
const FIRST_SCREEN: &str = "\x1b[?1049l";

/// What the stream has told.
#[derive(Default)]
struct Known {
    objects: BTreeMap<ObjectId, Object>,
    figures: BTreeMap<Uuid, VmFigures>,
    time: Timestamp,
}

/// Draws the pool again and again. In JSON, or where no person looks on: once for each second, one after the other.
pub async fn top(client: &Client, format: Format) -> Result<(), Failure> {
    let (mut stream, mut known) = (Stream::new(client, None), Known::default());
    let is_screen = format == Format::Table && std::io::stdout().is_terminal();
    if is_screen {
        output::print(OTHER_SCREEN)?;
    }
    let watching = async {
        loop {
            let line = stream.next().await?;
            if format == Format::Json {
                let json = serde_json::to_string(&line).map_err(|error| Failure::local(error.to_string()))?;
                output::print(&format!("{json}\n"))?;
            } else if known.learn(line) {
                let text = known.text();
                output::print(&if is_screen { format!("{REDRAW}{}", fitting(&text)) } else { format!("{text}\n\n") })?;
            }
        }
    };
    let (mut terminate, mut hang_up) = (ended_by(SignalKind::terminate())?, ended_by(SignalKind::hangup())?);
    let result = tokio::select! {
        result = watching => result,
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = hang_up.recv() => Ok(()),
    };
    if is_screen {
        output::print(FIRST_SCREEN)?;
    }
    result
}

fn ended_by(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::local(format!("cannot wait for signals: {error}")))
}

/// As many lines as the terminal shows. More would push the first ones out.
fn fitting(text: &str) -> String {
    let rows = rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |size| usize::from(size.ws_row));
    let lines: Vec<&str> = text.lines().collect();
    if rows < 2 || lines.len() < rows {
        return text.to_owned();
    }
    format!("{}\n… {} more lines", lines[..rows - 2].join("\n"), lines.len() + 2 - rows)
}

impl Known {
    /// Whether it is time to draw: figures, or a sign that there are none, come once a second.
    fn learn(&mut self, line: Line) -> bool {
        match line {
            Line::Whole { objects, .. } => {
                self.objects = objects.into_iter().map(|object| (object.id(), object)).collect();
                false
            }
            Line::Change { object, .. } => {
                self.objects.insert(object.id(), object);
                false
            }
            Line::Gone { id, .. } => {
                self.objects.remove(&id);
                false
            }
            Line::Figures { time, vms } => {
                self.figures = vms.into_iter().map(|figures| (figures.vm, figures)).collect();
                self.time = time;
                true
            }
            Line::Beat { time } => {
                self.time = time;
                true
            }
            Line::Event { .. } | Line::Other => false,
        }
    }

    fn all<'a, T: 'a>(&'a self, of: impl Fn(&'a Object) -> Option<&'a T>) -> Vec<&'a T> {
        self.objects.values().filter_map(of).collect()
    }

    fn text(&self) -> String {
        let pool = self.all(|object| if let Object::Pool(pool) = object { Some(&**pool) } else { None });
        let hosts = self.all(|object| if let Object::Host(host) = object { Some(&**host) } else { None });
        let mut vms = self.all(|object| if let Object::Vm(vm) = object { Some(&**vm) } else { None });
        let mut alerts = self.all(|object| if let Object::Alert(alert) = object { Some(&**alert) } else { None });
        let mut jobs = self.all(|object| if let Object::Job(job) = object { Some(&**job) } else { None });
        vms.sort_by(|a, b| a.name.cmp(&b.name));
        alerts.sort_by_key(|alert| (std::cmp::Reverse(alert.severity), alert.since));
        jobs.retain(|job| job.state == JobState::UnderWay);
        let mut parts = vec![head(pool.first().copied(), self.time), host_table(&hosts), self.vm_table(&vms)];
        parts.extend((!jobs.is_empty()).then(|| job_table(&jobs)));
        parts.push(alert_lines(&alerts));
        parts.join("\n\n")
    }

    fn vm_table(&self, vms: &[&VmView]) -> String {
        if vms.is_empty() {
            return "No VMs.".to_owned();
        }
        table(
            ["VM", "LEVEL", "STATE", "HEALTH", "ON", "STANDBY", "PROCESSOR", "PAUSE", "DELAY", "SENT/S"],
            vms.iter().map(|vm| {
                let figures = self.figures.get(&vm.uuid);
                let level3 = figures.and_then(|figures| figures.level3.as_ref());
                let of_level3 =
                    |text: fn(&ev_api::vm::Level3View) -> String| level3.map_or_else(|| "-".to_owned(), text);
                [
                    vm.name.clone(),
                    vm.level.to_string(),
                    word(&vm.power),
                    word(&vm.health),
                    or_dash(vm.active.as_deref()),
                    or_dash(vm.standby.as_deref()),
                    figures.map_or_else(|| "-".to_owned(), |figures| format!("{} %", figures.processor_permille / 10)),
                    of_level3(|level3| milliseconds(level3.pause_median_us)),
                    of_level3(|level3| milliseconds(level3.latency_median_us)),
                    of_level3(|level3| bytes(level3.bytes_per_s)),
                ]
            }),
        )
    }
}

fn head(pool: Option<&PoolView>, now: Timestamp) -> String {
    let Some(pool) = pool else { return "The pool has not answered yet.".to_owned() };
    let master = pool.master.as_ref().map_or_else(|| "no pool master".to_owned(), |master| format!("master {master}"));
    format!("{}  {master}  {}\nIt survives {}", pool.name, time(now), pool.survives)
}

fn host_table(hosts: &[&HostView]) -> String {
    table(
        ["HOST", "STATE", "VMS", "PROCESSORS", "MEMORY", "TROUBLE"],
        hosts.iter().map(|host| {
            [
                host.name.clone(),
                word(&host.state),
                host.vms.len().to_string(),
                host.cpus.to_string(),
                bytes(host.memory_mib << 20),
                or_dash(host.troubles.first().map(String::as_str)),
            ]
        }),
    )
}

fn job_table(jobs: &[&JobView]) -> String {
    let row = |job: &&JobView| [job.number.to_string(), job.object.clone(), job.what.clone(), super::job::how_far(job)];
    table(["JOB", "OBJECT", "WHAT", "HOW FAR"], jobs.iter().map(row))
}

fn alert_lines(alerts: &[&AlertView]) -> String {
    if alerts.is_empty() {
        return "No alerts.".to_owned();
    }
    let line = |alert: &AlertView| format!("{}  {}", super::pool::severity(alert.severity), alert.lines().join(". "));
    AlertView::causes(alerts.iter().copied()).into_iter().map(line).collect::<Vec<_>>().join("\n")
}

fn milliseconds(us: u64) -> String {
    format!("{}.{} ms", us / 1_000, us % 1_000 / 100)
}
