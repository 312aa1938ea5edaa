//! The operations that set the limit on deliveries, the order and the deadline of a consumer group.

use super::{StreamError, Streams};
use raftmq_store::streams::{GroupChange, GroupRules, ReaderKey, StreamRecord};

impl Streams {
    /// Sets a group's limit on the deliveries of one job; 0: none. Adds the `dead_letters` of a backup.
    ///
    /// # Errors
    /// [`StreamError::NoReader`], and others.
    pub async fn limit(
        &self,
        name: &str,
        reader: ReaderKey<'_>,
        deliveries_max: u32,
        dead_letters: &[u64],
    ) -> Result<(), StreamError> {
        let stream = self.with_group(name, reader).await?;
        let dead_letters = &Vec::from_iter(dead_letters.iter().flat_map(|it| it.to_le_bytes()));
        self.record(StreamRecord::Limited {
            stream,
            reader,
            deliveries_max,
            dead_letters,
        })
        .await
    }

    /// Refuses rules that not all nodes know.
    ///
    /// # Errors
    /// [`StreamError::NotUpgraded`].
    pub fn check_group_rules(&self, rules: GroupRules) -> Result<(), StreamError> {
        if rules == GroupRules::default() || self.0.store.queues().read().has_group_rules() {
            return Ok(());
        }
        let why =
            "the order and the deadline of a group need protocol 19; finish the upgrade first";
        Err(StreamError::NotUpgraded(why.to_owned()))
    }

    /// Changes the order and the deadline of a group.
    ///
    /// # Errors
    /// [`StreamError::NoReader`], and others.
    pub async fn configure(
        &self,
        name: &str,
        reader: ReaderKey<'_>,
        change: impl FnOnce(GroupRules) -> GroupRules,
    ) -> Result<(), StreamError> {
        let stream = self.with_group(name, reader).await?;
        let present = {
            let queues = self.0.store.queues().read();
            let group = queues
                .stream(stream)
                .and_then(|stream| stream.reader(reader));
            group.ok_or(StreamError::NoReader)?.rules()
        };
        let rules = change(present);
        if rules == present {
            return Ok(());
        }
        self.check_group_rules(rules)?;
        let change = GroupChange::Configured(rules);
        self.record(StreamRecord::Group {
            stream,
            reader,
            change,
        })
        .await
    }
}
