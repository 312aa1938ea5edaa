//! The budget of file descriptors. The test lowers the limit of its process, so it has a program of its own.

use raftmq_platform::descriptors::{self, Dialing, HTTP_ALWAYS, Holder};
use rustix::process::{Resource, getrlimit, setrlimit};
use std::fs::File;

#[test]
fn each_holder_stops_at_its_ceiling_and_leaves_files_to_the_store() -> std::io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = Some(512);
    setrlimit(Resource::Nofile, limit)?;
    assert_eq!(descriptors::clients_max(), 256);
    assert_eq!(descriptors::http_connections_max(56), HTTP_ALWAYS + 100);
    assert_eq!(descriptors::http_connections_max(256), HTTP_ALWAYS);

    let mut open = Vec::new();
    while Holder::Client.has_room() {
        open.push(File::open("/dev/null")?);
    }
    assert!(open.iter().all(|file| Holder::Client.may_keep(file)));
    assert!(!Holder::Client.may_keep(&File::open("/dev/null")?));
    assert_eq!(descriptors::http_connections_max(0), HTTP_ALWAYS);

    let attempts = Vec::from_iter(std::iter::from_fn(|| Dialing::begin().ok()));
    assert_eq!(
        attempts.len(),
        32,
        "attempts count before they have a socket"
    );
    drop(attempts);
    while Dialing::begin().is_ok() {
        open.push(File::open("/dev/null")?);
    }
    let files = Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));
    assert_eq!(files.len(), 96);

    descriptors::raise_limit()?;
    assert!(Holder::Client.has_room());
    Ok(())
}
