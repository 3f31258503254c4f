//! Metrics about where the members run, and what the cluster survives.

use std::fmt;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::cluster::write;
use crate::status::{LocatedMember, QuorumRisk, Survival};

/// Writes the newest [`Survival`]. What is unknown has no series.
#[derive(Debug, Default)]
pub(crate) struct SurvivalMetrics(Mutex<Option<Survival>>);

impl SurvivalMetrics {
    pub(crate) fn set(&self, survival: Option<Survival>) {
        *self.0.lock() = survival;
    }
}

/// Returns a name as the value of a label. The encoder does not escape values.
fn label(name: &str) -> String {
    name.replace(|c: char| c == '"' || c == '\\' || c.is_control(), "_")
}

impl Collector for SurvivalMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let survival = self.0.lock().clone();
        let counts = survival
            .iter()
            .flat_map(|is| [("member", Some(is.members)), ("node", is.nodes), ("zone", is.zones)]);
        write(
            &mut encoder,
            "setstone_tolerated_failures",
            "Number of further members, nodes or zones that may fail at once before the quorum is lost; absent if unknown",
            counts.filter_map(|(kind, count)| Some(([("kind", kind.to_owned())], count? as u64))),
        )?;
        // Prometheus adds labels with the names `node`, `zone` and `pod` for the scraped pod.
        let located = |member: &LocatedMember| {
            let names = [&member.location.node, &member.location.zone];
            let [node, zone] = names.map(|name| label(name.as_deref().unwrap_or_default()));
            ([("ordinal", member.ordinal.to_string()), ("member_node", node), ("member_zone", zone)], 1)
        };
        write(
            &mut encoder,
            "setstone_member_location",
            "By ordinal: 1, with the member's node and zone, which are empty if unknown",
            survival.iter().flat_map(|is| &is.locations).map(located),
        )?;
        let named = |risk: &QuorumRisk| {
            (
                [
                    ("kind", risk.kind.clone()),
                    ("location", label(&risk.name)),
                    ("member", label(&risk.member)),
                ],
                1,
            )
        };
        write(
            &mut encoder,
            "setstone_quorum_in_one_location",
            "1 for a node or zone that holds the quorum, with the member to move, which is empty if no move helps",
            survival.iter().flat_map(|is| &is.risks).map(named),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::Metrics;
    use super::*;

    #[test]
    fn an_unknown_count_has_no_series_and_no_name_breaks_a_line() {
        let metrics = Metrics::new();
        let risks = vec![QuorumRisk { kind: "node".into(), name: "a\"\n".into(), member: "s-2".into() }];
        metrics.survival.set(Some(Survival { members: 1, nodes: Some(0), risks, ..Survival::default() }));
        let text = metrics.encode();
        let is_ours =
            |line: &&str| line.starts_with("setstone_tolerated") || line.starts_with("setstone_quorum");
        let expected = [
            r#"setstone_tolerated_failures{kind="member"} 1"#,
            r#"setstone_tolerated_failures{kind="node"} 0"#,
            r#"setstone_quorum_in_one_location{kind="node",location="a__",member="s-2"} 1"#,
        ];
        assert_eq!(text.lines().filter(is_ours).collect::<Vec<_>>(), expected);
    }
}
