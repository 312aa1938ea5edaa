//! All links of a node, by index.
//!
//! A link's index never changes, because the shards keep their counters by it. Every member gets a link, at the latest
//! on first use. The link to a removed member keeps its index and stays idle, in case the node returns.

use super::{
    cluster_log::ClusterLog,
    host::{Host, Inboxes, origin},
    outbox::Link,
    sender,
};
use crate::cluster_port::endpoint;
use parking_lot::RwLock;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::{self, link_client::LinkClient};
use raftmq_store::{PeerChannel, Store};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::runtime::Handle;
use tonic::{Status, transport::Channel};

/// Polling interval for the membership.
const MEMBERS_POLL: Duration = Duration::from_millis(200);

/// The links at one moment.
pub type LinkList = Arc<Vec<Arc<Link>>>;

/// Creates and owns the links.
pub struct Links {
    list: RwLock<LinkList>,
    /// The length of the list, readable without the lock.
    count: AtomicUsize,
    window_bytes: usize,
    pub(super) inboxes: Inboxes,
    /// The configured peer addresses, used until the cluster has a membership.
    configured: BTreeMap<u64, String>,
    /// The runtime and host for the links' tasks. Set by `run`.
    tasks: OnceLock<(Handle, Weak<Host>)>,
}

impl Links {
    /// Creates a link to each configured peer. Each link holds at most about `window_bytes`.
    pub(crate) fn new(
        configured: BTreeMap<u64, String>,
        window_bytes: usize,
        inboxes: Inboxes,
    ) -> Links {
        let links = Links {
            list: RwLock::default(),
            count: AtomicUsize::new(0),
            window_bytes,
            inboxes,
            configured,
            tasks: OnceLock::new(),
        };
        for peer in links.configured.keys() {
            links.place_of(*peer);
        }
        links
    }

    /// Starts the streams of all current and future links.
    pub(crate) fn run(&self, host: &Arc<Host>, runtime: &Handle) {
        // Hold the lock, so that a link created meanwhile is not left unstarted.
        let list = self.list.write();
        let tasks = (runtime.clone(), Arc::downgrade(host));
        if self.tasks.set(tasks).is_ok() {
            list.iter().for_each(|link| self.start(link));
        }
    }

    /// All links.
    pub fn list(&self) -> LinkList {
        Arc::clone(&self.list.read())
    }

    /// The links to current members.
    pub fn at_work(&self) -> Vec<Arc<Link>> {
        let list = self.list();
        let at_work = list.iter().filter(|link| !link.rests());
        at_work.cloned().collect()
    }

    /// The number of links. It never decreases.
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// The index of the link to `node`. Creates the link if necessary.
    pub fn place_of(&self, node: u64) -> usize {
        let place = |list: &LinkList| list.iter().position(|link| link.peer() == node);
        if let Some(place) = place(&self.list.read()) {
            return place;
        }
        let mut list = self.list.write();
        if let Some(place) = place(&list) {
            return place;
        }
        let link = Link::new(node, self.window_bytes, self.inboxes.clone());
        let link = Arc::new(link);
        self.start(&link);
        Arc::make_mut(&mut *list).push(link);
        self.count.store(list.len(), Ordering::Release);
        list.len() - 1
    }

    /// The link to `node`, if there is one.
    pub fn find(&self, node: u64) -> Option<Arc<Link>> {
        let list = self.list.read();
        list.iter().find(|link| link.peer() == node).cloned()
    }

    /// The channel for requests to the peer's current address, or `None` if the peer is not a member.
    pub fn channel(&self, link: &Link) -> Option<Channel> {
        let (runtime, host) = self.tasks.get()?;
        let host = host.upgrade()?;
        let members = host.store.members();
        let known = match members.is_empty() {
            true => self.configured.get(&link.peer()),
            false => members.get(&link.peer()),
        };
        link.set_rests(known.is_none());
        // The connection belongs to the node, not to the shard that happens to need it first.
        let _entered = runtime.enter();
        link.channel_to(known?, |address| {
            let dialer = host.cluster_port.dialer();
            Ok(PeerChannel::new(dialer, endpoint(address)?))
        })
    }

    /// Asks another node to process the remaining packets of a client that has reconnected here. Returns when they have
    /// taken effect, or with `is_busy`.
    pub(crate) async fn hear_out(
        &self,
        store: &Store,
        node: u64,
        client_id: &str,
    ) -> Result<v1::HearOutReply, Status> {
        let place = self.place_of(node);
        let Some(channel) = self.channel(&self.list()[place]) else {
            return Err(Status::not_found("the node is not a member of the cluster"));
        };
        let request = v1::HearOutRequest {
            origin: origin(store),
            client_id: client_id.to_owned(),
        };
        let reply = LinkClient::new(channel).hear_out(request).await;
        reply.map(tonic::Response::into_inner)
    }

    /// Asks another node to send these events of the web hook. Returns whether it has confirmed that.
    pub(crate) async fn hand_over(
        &self,
        store: &Store,
        node: u64,
        events: &v1::UnsentEvents,
    ) -> bool {
        let place = self.place_of(node);
        let Some(channel) = self.channel(&self.list()[place]) else {
            return false;
        };
        let request = v1::AdoptEventsRequest {
            origin: origin(store),
            events: Some(events.clone()),
        };
        LinkClient::new(channel).adopt_events(request).await.is_ok()
    }

    /// Like [`Links::channel`], but returns the address.
    pub(super) fn follow_address(&self, link: &Link) -> Option<String> {
        self.channel(link).map(|_| link.address())
    }

    fn start(&self, link: &Arc<Link>) {
        if let Some((runtime, host)) = self.tasks.get()
            && let Some(host) = host.upgrade()
        {
            runtime.spawn(sender::run(host, Arc::clone(link)));
        }
    }
}

/// Keeps a link to every member and logs changes of the cluster's state, until the node stops.
pub(crate) async fn follow_members(host: Arc<Host>) {
    let mut ended = host.ended.clone();
    let mut log = ClusterLog::new(Instant::now());
    while !*ended.borrow_and_update() {
        log.follow(&host);
        let members = host.store.members();
        let others = members.keys().filter(|id| **id != host.node_id);
        for other in others {
            host.links.place_of(*other);
        }
        look_at_nodes(&host);
        let _ = tokio::time::timeout(until_tick(MEMBERS_POLL), ended.changed()).await;
    }
}

/// Records in each link whether the table shows both of its ends as up.
fn look_at_nodes(host: &Host) {
    let table = host.store.table().read();
    let own_is_up = table.is_node_up(host.node_id.into());
    for link in host.links.at_work() {
        link.nodes_seen(own_is_up && table.is_node_up(link.peer().into()));
        // A start and a snapshot bring no events for the observer.
        link.set_standby(
            table
                .nodes()
                .any(|(id, node)| id.0 == link.peer() && node.is_standby()),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_one_link_with_a_permanent_index() {
        let links = Links::new(BTreeMap::from([(7, "seven:1".into())]), 100, Arc::new([]));
        assert_eq!((links.place_of(7), links.place_of(3)), (0, 1));
        assert_eq!((links.place_of(7), links.count()), (0, 2));
        assert!(links.find(9).is_none(), "looking makes none");
        let before = links.list();
        links.place_of(9);
        assert_eq!((before.len(), links.list().len()), (2, 3));
    }
}
