use super::*;

/// Version 3 stands in logs of earlier builds, and a restart applies them again.
#[test]
fn an_item_of_a_backup_counts_under_the_protocol_versions_with_the_import() {
    let added = Outcome::Restored(Restored::Added);
    let refused = Outcome::Refused(Refusal::Malformed);
    for (version, expected) in [(0, &refused), (3, &added), (5, &added)] {
        let mut world = World::with_nodes(&[1]);
        world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        let message = Message {
            topic: "t".into(),
            payload: "kept".into(),
            ..Message::default()
        };
        let kind = Some(v1::backup_item::Kind::Retained(message));
        let item = Some(v1::BackupItem { kind });
        let (outcome, _) = world.run(1, Kind::Restore(v1::Restore { item, now_ms: 0 }));
        assert_eq!(&outcome, expected, "version {version}");
    }
}
