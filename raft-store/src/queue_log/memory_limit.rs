//! Chooses the cluster's limit for the table or the queues from the shares of the running members.
//!
//! Every node holds both, so the smallest share is the limit. But one node that restarts with too little memory must not
//! make the others drop or refuse. So a minority lowers the limit only while the data leaves ample room below it.

use raftmq_mqtt::budget::LENDER_FILL_PERCENT;

/// `in_force` is the present limit, 0 if none is known.
pub(super) fn choose(mut shares: Vec<u64>, voters: usize, used_bytes: u64, in_force: u64) -> u64 {
    shares.sort_unstable();
    // A missing report is no evidence of a small node.
    shares.truncate(voters / 2 + 1);
    let counts = |share: &&u64| {
        (1..=**share).contains(&in_force) || used_bytes <= **share / 100 * LENDER_FILL_PERCENT
    };
    let of_majority = shares.get(voters / 2);
    shares
        .iter()
        .find(counts)
        .or(of_majority)
        .copied()
        .unwrap_or(in_force)
}

#[cfg(test)]
mod tests {
    use super::choose;

    #[test]
    fn a_minority_lowers_the_limit_only_while_the_data_fits() {
        for (shares, used_bytes, in_force, limit, why) in [
            (&[900, 100, 800][..], 70, 800, 100, "the data fits"),
            (
                &[900, 100, 800],
                99,
                100,
                100,
                "the limit stays as the data grows",
            ),
            (&[900, 100, 800], 71, 800, 800, "one node is too small"),
            (&[900, 100, 800], 71, 0, 800, "also at a start of all nodes"),
            (&[900, 100], 71, 800, 900, "also while another is down"),
            (&[100], 71, 800, 800, "also as a new leader"),
            (&[900, 800], 99, 100, 800, "the small node is down"),
            (&[900, 100, 200], 500, 800, 200, "a majority is small"),
        ] {
            assert_eq!(
                choose(shares.to_vec(), 3, used_bytes, in_force),
                limit,
                "{why}"
            );
        }
    }
}
