//! Display of a playground: a live table in a terminal, otherwise a line for each pod that changed.

use std::fmt::Write as _;
use std::io;

use comfy_table::{ContentArrangement, Table, presets};
use setstone_playground::{ApiMode, DnsMode, Phase, PodStatus, Status};

use super::members::{Report, Reports};
use super::print;
use crate::printing::screen::{self, Screen};

/// Columns of the table, with the smallest width of a terminal that has room for them. The most important ones
/// come first.
const HEAD: [(&str, u16); 9] = [
    ("POD", 0),
    ("PHASE", 0),
    ("READY", 0),
    ("ROLE", 0),
    ("ADDRESS", 0),
    ("RESTARTS", 0),
    ("LAST EXIT", 100),
    ("NODE", 110),
    ("LAST DECISION", 140),
];

/// Returns the pods as a table. With `width`, every row is one line of at most that width.
pub(super) fn table(status: &Status, members: &Reports, width: Option<u16>) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Dynamic);
    if let Some(width) = width {
        table.set_width(width);
    }
    let shown = HEAD.iter().filter(|(_, least)| width.is_none_or(|width| width >= *least)).count();
    table.set_header(HEAD.iter().take(shown).map(|(name, _)| name));
    let nothing = Report::default();
    for pod in &status.pods {
        // The last report of a pod that is gone is out of date.
        let said = members.get(&pod.ordinal).filter(|_| pod.phase != Phase::Absent);
        table.add_row(cells(pod, said.unwrap_or(&nothing)).into_iter().take(shown));
    }
    if width.is_some() {
        table.row_iter_mut().for_each(|row| {
            row.max_height(1);
        });
    }
    table
}

fn cells(pod: &PodStatus, said: &Report) -> [String; 9] {
    let or_dash =
        |value: Option<String>| value.filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned());
    [
        pod.name.clone(),
        pod.phase.to_string(),
        if pod.ready { "yes" } else { "no" }.to_owned(),
        or_dash(Some(said.role.clone())),
        or_dash(pod.address.map(|address| address.to_string())),
        pod.restarts.to_string(),
        or_dash(pod.last_exit.clone()),
        or_dash(Some(said.node.clone())),
        or_dash(Some(said.decision.clone())),
    ]
}

/// Describes the playground, and the faults that the user has switched on.
pub(super) fn summary(status: &Status) -> String {
    format!(
        "client service {}, pods page {}, volumes and logs in {}{}",
        status.service,
        status.pods_page(),
        status.data.display(),
        faults(status)
    )
}

/// Describes the faults that the user has switched on. Each begins with a line break.
fn faults(status: &Status) -> String {
    let mut text = String::new();
    for orphan in &status.orphans {
        // Writing to a String does not fail.
        let _ = write!(
            text,
            "\nprocess {} of the force-deleted pod {}-{} still runs",
            orphan.pid.unwrap_or_default(),
            status.name,
            orphan.ordinal
        );
        if let Some(address) = orphan.address {
            let _ = write!(text, " at {address}");
        }
    }
    match status.dns_mode {
        DnsMode::Up => {}
        DnsMode::Down => text.push_str("\nDNS answers SERVFAIL"),
        DnsMode::Silent => text.push_str("\nDNS does not answer"),
    }
    match status.api_mode {
        ApiMode::Up => {}
        ApiMode::Down => text.push_str("\nthe API server answers 503"),
        ApiMode::Forbidden => text.push_str("\nthe API server answers 403"),
        ApiMode::Silent => text.push_str("\nthe API server does not answer"),
    }
    text
}

/// Describes a pod in one line.
fn line(pod: &PodStatus) -> String {
    let mut line = format!("{}  {}  {}", pod.name, pod.phase, if pod.ready { "ready" } else { "not ready" });
    if let Some(address) = pod.address {
        let _ = write!(line, "  {address}");
    }
    if pod.restarts > 0 {
        let _ = write!(line, "  restarts {}", pod.restarts);
    }
    if let Some(exit) = &pod.last_exit {
        let _ = write!(line, "  last exit: {exit}");
    }
    line
}

/// Display of the pods.
pub(super) enum View {
    /// Live table in a terminal.
    Live {
        /// The terminal.
        screen: Screen,
        /// Whether the playground is stopping.
        is_stopping: bool,
    },
    /// One line per change. Holds the previous line of each pod.
    Plain(Vec<String>),
}

impl View {
    /// Starts the view. Without a terminal, prints the introduction.
    pub(super) fn new(live: bool, introduction: &str) -> io::Result<Self> {
        if live {
            return Ok(Self::Live { screen: Screen::take()?, is_stopping: false });
        }
        print(&format!("{introduction}\n"))?;
        Ok(Self::Plain(Vec::new()))
    }

    /// Shows the current state.
    pub(super) fn show(&mut self, status: &Status, members: &Reports, introduction: &str) -> io::Result<()> {
        match self {
            Self::Live { screen, is_stopping } => {
                let (rows, columns) = screen::size();
                let head = headline(status, *is_stopping);
                let table = table(status, members, Some(columns)).to_string();
                let rest = format!("{}\n\n{introduction}", faults(status));
                screen.draw(&frame(&head, &table, &format!("\n{}", rest.trim_start()), rows, columns))
            }
            Self::Plain(before) => {
                let lines: Vec<String> = status.pods.iter().map(line).collect();
                for line in lines.iter().filter(|line| !before.contains(line)) {
                    print(line)?;
                }
                *before = lines;
                Ok(())
            }
        }
    }

    /// Prints a note. The live table shows the same by itself.
    pub(super) fn note(&mut self, text: &str) -> io::Result<()> {
        match self {
            Self::Live { .. } => Ok(()),
            Self::Plain(_) => print(text),
        }
    }

    /// Tells that the playground stops.
    pub(super) fn stopping(&mut self) -> io::Result<()> {
        match self {
            Self::Live { is_stopping, .. } => {
                *is_stopping = true;
                Ok(())
            }
            Self::Plain(_) => print(STOPPING),
        }
    }
}

const STOPPING: &str = "stopping; press Ctrl-C again to stop at once";

/// Returns the first line of the live table.
fn headline(status: &Status, is_stopping: bool) -> String {
    let ready = status.pods.iter().filter(|pod| pod.ready).count();
    let what = if is_stopping { STOPPING } else { "Ctrl-C stops it" };
    format!("{}/{}: {ready} of {} pods ready; {what}", status.namespace, status.name, status.replicas)
}

/// Returns the text that draws a frame of at most `rows` lines. If there is not enough room, pods at the end of the
/// table are left out first. Long lines continue on the next one, so that commands can be copied.
fn frame(head: &str, table: &str, rest: &str, rows: usize, columns: u16) -> String {
    let height = |line: &str| line.chars().count().div_ceil(columns.max(1).into()).max(1);
    let below: usize = rest.lines().map(height).sum();
    let pods = table.lines().count();
    // The first line, a blank one, and the head of the table with one pod are always there.
    let room = rows.saturating_sub(2 + below).max(2);
    let mut lines = vec![head.to_owned(), String::new()];
    if pods > room {
        lines.extend(table.lines().take(room - 1).map(str::to_owned));
        lines.push(format!("… and {} more", pods - (room - 1)));
    } else {
        lines.extend(table.lines().map(str::to_owned));
    }
    lines.extend(rest.lines().map(str::to_owned));
    let mut left = rows;
    lines.retain(|line| {
        let fits = height(line) <= left;
        left = if fits { left - height(line) } else { 0 };
        fits
    });
    screen::frame(&lines)
}

#[cfg(test)]
mod tests {
    use setstone_playground::run_directory;

    use super::*;
    use crate::tools::playground::start::introduction;
    use crate::tools::playground::tests::status;

    #[test]
    fn a_table_and_lines_say_how_the_pods_are() {
        let said =
            Report { role: "leader".to_owned(), node: "0#1".to_owned(), decision: "resumed".to_owned() };
        let members = Reports::from([(0, said.clone()), (2, said)]);
        let table = table(&status(), &members, Some(200)).to_string();
        let words: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(
            words[1],
            ["setstone-0", "Running", "yes", "leader", "127.70.80.10", "0", "-", "0#1", "resumed"]
        );
        assert_eq!(
            words[2],
            ["setstone-1", "CrashLoopBackOff", "no", "-", "127.70.80.11", "2", "SIGKILL", "-", "-"]
        );
        assert_eq!(words[3], ["setstone-2", "Absent", "no", "-", "-", "0", "-", "-", "-"]);
        let lines: Vec<String> = status().pods.iter().map(line).collect();
        assert_eq!(
            lines,
            [
                "setstone-0  Running  ready  127.70.80.10",
                "setstone-1  CrashLoopBackOff  not ready  127.70.80.11  restarts 2  last exit: SIGKILL",
                "setstone-2  Absent  not ready",
            ]
        );
    }

    #[test]
    fn what_is_wrong_on_purpose_is_said() {
        let mut status = status();
        assert_eq!(summary(&status).lines().count(), 1);
        status.dns_mode = DnsMode::Down;
        status.api_mode = ApiMode::Silent;
        status.orphans.push(setstone_playground::OrphanStatus {
            ordinal: 1,
            uid: 2,
            address: Some([127, 70, 80, 11].into()),
            pid: Some(7),
        });
        let text = summary(&status);
        for needed in [
            "process 7 of the force-deleted pod setstone-1 still runs at 127.70.80.11",
            "DNS answers SERVFAIL",
            "the API server does not answer",
        ] {
            assert!(text.contains(needed), "{needed:?} is missing in\n{text}");
        }
    }

    #[test]
    fn a_frame_fits_the_screen() {
        let long = Reports::from([(0, Report { decision: "word ".repeat(100), ..Report::default() })]);
        let table = table(&status(), &long, Some(140)).to_string();
        assert_eq!(table.lines().count(), 4, "a row is a line:\n{table}");

        let lines = |frame: &str| frame.split("\r\n").map(str::to_owned).collect::<Vec<_>>();
        let drawn = frame("head", "POD\na\nb\nc", "\nlong command", 9, 6);
        assert_eq!(lines(&drawn), ["\x1b[H\x1b[Jhead", "", "POD", "a", "b", "c", "", "long command"]);
        let drawn = frame("head", "POD\na\nb\nc", "\nlong command", 7, 20);
        assert_eq!(lines(&drawn)[2..], ["POD", "a", "… and 2 more", "", "long command"]);
    }

    #[test]
    fn a_terminal_of_80_columns_and_24_rows_shows_pods_and_complete_commands() {
        let mut status = Status { run: run_directory::base().join("1"), ..status() };
        let one = status.pods[1].clone();
        status.pods.extend((3..9).map(|ordinal| PodStatus { ordinal, ..one.clone() }));
        let said = Report { role: "learner".into(), ..Report::default() };
        let members = status.pods.iter().map(|pod| (pod.ordinal, said.clone())).collect();
        let table = table(&status, &members, Some(80)).to_string();
        assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
        assert!(table.contains("CrashLoopBackOff") && table.contains("learner"), "{table}");
        let guide = introduction(&status, "setstone");
        let drawn = frame(&headline(&status, false), &table, &format!("\n{guide}"), 24, 80);
        assert!(drawn.split("\r\n").count() <= 24, "{drawn}");
        for needed in
            ["default/setstone: 1 of 3 pods ready", "playground scale 4 --wait\r\n", "put color blue\r\n"]
        {
            assert!(drawn.contains(needed), "{needed:?} is missing in\n{drawn}");
        }
    }
}
