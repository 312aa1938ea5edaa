//! The receiver of a message whose topic name addresses one client.

use super::{addressees::Recipient, destinations::GroupMember};
use raftmq_mqtt::codec::QoS;
use raftmq_net::connect_request::is_reserved;
use raftmq_store::table::Table;

/// The receiver gets the QoS of the PUBLISH.
pub(crate) const P2P_OPTIONS: u8 = QoS::ExactlyOnce as u8;

/// `None` if the client has no session. The client of a bridge gets nothing, because it would pass any topic on.
pub(crate) fn p2p_member(table: &Table, receiver: &str) -> Option<GroupMember> {
    let session = table.session(receiver).filter(|_| !is_reserved(receiver))?;
    Some(GroupMember {
        client_id: session.client_id.clone(),
        is_stranded: !table.is_node_up(session.node),
        recipient: Recipient::of(table, receiver),
        node: session.node,
        options: P2P_OPTIONS,
        subscription_id: 0,
    })
}
