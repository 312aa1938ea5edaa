//! The rules for the name, the topic filters and the size of a stream.

use raftmq_mqtt::topic::validate_filter;
use raftmq_proto::v1;

/// The lowest limit on the size of a stream. Its segments then have 4 KiB, a block of the file system.
pub const MAX_BYTES_MIN: u64 = 64 << 10;
/// The most topic filters of a stream.
pub const FILTERS_MAX: usize = 64;
/// The longest topic filter. All filters of all streams then have at most 16 MiB.
pub const FILTER_BYTES_MAX: usize = 1024;

const NAME_BYTES_MAX: usize = 64;

/// Checks the name of a stream. The error is a text for the operator.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(format!(
            "the name of a stream has 1 to {NAME_BYTES_MAX} characters: A-Z, a-z, 0-9, '_', '.' and '-'"
        ));
    }
    match name {
        "." | ".." => Err(format!("a stream cannot have the name {name:?}")),
        _ => Ok(()),
    }
}

/// Checks a definition. The error is a text for the operator.
pub fn check(stream: &v1::Stream) -> Result<(), String> {
    check_name(&stream.name)?;
    if !(1..=FILTERS_MAX).contains(&stream.filters.len()) {
        let count = stream.filters.len();
        return Err(format!(
            "a stream has 1 to {FILTERS_MAX} topic filters, not {count}"
        ));
    }
    for filter in &stream.filters {
        if filter.len() > FILTER_BYTES_MAX {
            return Err(format!(
                "a topic filter of a stream has at most {FILTER_BYTES_MAX} bytes"
            ));
        }
        validate_filter(filter).map_err(|why| format!("invalid topic filter {filter:?}: {why}"))?;
        if let Some(prefix) = ["$stream/", "$share/"]
            .iter()
            .find(|it| filter.starts_with(**it))
        {
            return Err(format!(
                "a topic filter of a stream cannot begin with {prefix}"
            ));
        }
    }
    if stream.max_bytes < MAX_BYTES_MIN {
        let bytes = stream.max_bytes;
        return Err(format!(
            "max_bytes is {bytes}, but must be at least {MAX_BYTES_MIN} (64 KiB)"
        ));
    }
    Ok(())
}

/// Begins the names of the streams and readers of connectors. No other stream and no share name has a `/`, so no client
/// and no operator can name them.
const OF_CONNECTOR: &str = "connector/";

/// The name of a connector's own stream, and of its reader in each of its streams.
pub fn name_for_connector(connector: &str) -> String {
    [OF_CONNECTOR, connector].concat()
}

/// The name of the stream of a connector's dead letters.
pub fn name_for_dead_letters(connector: &str) -> String {
    [OF_CONNECTOR, connector, "/dead-letters"].concat()
}

/// The connector that owns the stream or the group with this name.
pub fn connector_of(name: &str) -> Option<&str> {
    name.strip_prefix(OF_CONNECTOR)?.split('/').next()
}
