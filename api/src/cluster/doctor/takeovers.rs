//! Takeover storms: two devices with one client identifier disconnect each other and reconnect forever.

use std::collections::BTreeMap;

use raftmq_api_types::Severity;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::node::TakeoverCount;

/// Takeovers from a connected client within one to two minutes. A device that roams does it once or
/// twice.
const TAKEOVERS: u64 = 10;
/// Maximum number of identifiers reported. A broken fleet can have thousands.
const NAMED_MAX: usize = 10;

const FIX: &str = "Give each device an identifier of its own. raftmq ctl clients CLIENTID --history shows \
    their addresses. Behind nginx, first set proxy_half_close on, or one sleeping device looks like two.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let mut rows: BTreeMap<&str, Vec<&TakeoverCount>> = BTreeMap::new();
    for row in answered(&evidence.nodes).flat_map(|(_, answer)| &answer.takeovers) {
        rows.entry(&row.client_id).or_default().push(row);
    }
    let mut storms: Vec<_> = rows
        .into_iter()
        .map(|(client_id, rows)| (client_id, contested(&rows)))
        .filter(|(_, count)| *count >= TAKEOVERS)
        .collect();
    storms.sort_by_key(|(client_id, count)| (std::cmp::Reverse(*count), *client_id));
    storms.into_iter().take(NAMED_MAX).map(storm).collect()
}

/// The takeovers between two running devices. A device that sleeps without closing its socket also takes over from
/// itself. But its old connection does not react, and it does not alternate between two addresses.
fn contested(rows: &[&TakeoverCount]) -> u64 {
    let mut of_address = BTreeMap::new();
    for row in rows {
        *of_address.entry(&row.ip_address).or_insert(0) += row.count;
    }
    let count: u64 = of_address.values().sum();
    let noticed: u64 = rows.iter().map(|row| row.noticed).sum();
    let usual_addresses = of_address.values().filter(|part| 3 * **part >= count);
    let is_contested = 2 * noticed >= count || usual_addresses.count() > 1;
    if is_contested { count } else { 0 }
}

fn storm((client_id, count): (&str, u64)) -> Finding {
    let message = format!(
        "Connections with the client identifier '{client_id}' throw each other out all the time."
    );
    Finding::new(Severity::Warning, "takeover_storm", message)
        .shown_by("client_id", client_id)
        .shown_by("takeovers", count)
        .fixed_by(FIX)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy};
    use super::*;

    fn with_takeovers(counts: &[(usize, &str, u64)]) -> Vec<Finding> {
        let mut evidence = healthy();
        for (at, client_id, count) in counts {
            if let Ok(answer) = &mut evidence.nodes[*at].answer {
                answer.takeovers.push(TakeoverCount {
                    client_id: (*client_id).into(),
                    count: *count,
                    ip_address: Some("192.0.2.1".into()),
                    noticed: *count,
                });
            }
        }
        findings(&evidence)
    }

    #[test]
    fn a_storm_is_found_once_with_the_takeovers_of_all_nodes() {
        let findings = with_takeovers(&[(0, "twin", 4), (1, "twin", 5), (2, "twin", 3)]);
        assert_eq!(codes(&findings), ["takeover_storm"]);
        assert_eq!(findings[0].evidence["takeovers"], 12);
    }

    #[test]
    fn takeovers_are_contested_if_the_old_client_reacts_or_has_another_address() {
        let row = |address: &str, noticed| TakeoverCount {
            client_id: "c".into(),
            count: 6,
            ip_address: Some(address.into()),
            noticed,
        };
        assert_eq!(contested(&[&row("a", 1), &row("a", 0)]), 0);
        assert_eq!(contested(&[&row("a", 6), &row("a", 5)]), 12);
        assert_eq!(contested(&[&row("a", 0), &row("b", 0)]), 12);
    }

    #[test]
    fn a_few_takeovers_are_no_storm() {
        assert_eq!(with_takeovers(&[(0, "roams", 9)]), []);
    }

    #[test]
    fn at_most_the_ten_worst_storms_are_reported() {
        let ids: Vec<String> = (0..20).map(|n| format!("c{n:02}")).collect();
        let counts: Vec<_> = ids
            .iter()
            .enumerate()
            .map(|(n, id)| (0, id.as_str(), 10 + n as u64))
            .collect();
        let findings = with_takeovers(&counts);
        assert_eq!(findings.len(), 10);
        assert_eq!(findings[0].evidence["client_id"], "c19");
    }
}
