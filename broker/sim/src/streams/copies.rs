//! Counts the disks that hold each message of the stream, in the log, a snapshot or a segment.

use crate::{
    cluster::{Cluster, Job},
    disk::Image,
    history::{Item, tagged_in},
};
use std::collections::BTreeSet;

/// G11: a majority of the disks has each message that the stream has not dropped. A replaced disk counts as one of them,
/// because the promise covers its loss.
pub fn check_copies(cluster: &mut Cluster) {
    let Some(stream) = &cluster.history.stream else {
        return;
    };
    let kept = stream.messages.range(stream.first()..);
    let kept: Vec<_> = kept.map(|(sequence, it)| (*sequence, it.item)).collect();
    let mut disks = Vec::new();
    for id in cluster.ids() {
        let node = cluster.node(id);
        let is_excused = node.has_lost_data || node.is_damaged || node.job == Some(Job::Remove);
        disks.push((id, (!is_excused).then(|| items_on(&cluster.image(id)))));
    }
    for (sequence, item) in kept {
        let holders = disks
            .iter()
            .filter(|(_, items)| items.as_ref().is_none_or(|all| all.contains(&item)));
        let holders: Vec<_> = holders.map(|(id, _)| *id).collect();
        if matches!(item, Item::Message(..)) && holders.len() <= disks.len() / 2 {
            return cluster.history.violation(format!(
                "G11: message {sequence}, {item:?}, is only on the disks of the nodes {holders:?}"
            ));
        }
    }
}

fn items_on(disk: &Image) -> BTreeSet<Item> {
    disk.durable().flat_map(tagged_in).collect()
}
