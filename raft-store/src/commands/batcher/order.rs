//! Decides which commands must not overtake a large command.
//!
//! The commands of one client must be applied in order: for example two retained messages on one topic, or SUBSCRIBE
//! and UNSUBSCRIBE. Concurrent commands of different clients are unordered.

use raftmq_proto::v1::{Op, op::Kind};

/// The client on whose behalf `op` is proposed; `None` for internal and administrative commands.
pub fn client_of(op: &Op) -> Option<&str> {
    let client_id = match op.kind.as_ref()? {
        Kind::ClaimSession(op) => &op.client_id,
        Kind::ReleaseSession(op) => &op.client_id,
        Kind::EndSession(op) => &op.client_id,
        Kind::Suspend(op) => &op.client_id,
        Kind::DropWill(op) => &op.client_id,
        Kind::Subscribe(op) => &op.client_id,
        Kind::Unsubscribe(op) => &op.client_id,
        Kind::SetRetained(op) => &op.message.as_ref()?.client_id,
        Kind::DelayPublish(op) => &op.message.as_ref()?.client_id,
        Kind::NodeUp(_)
        | Kind::NodeDown(_)
        | Kind::Tick(_)
        | Kind::Checkpoint(_)
        | Kind::SetDrain(_)
        | Kind::SetAutomaticDrain(_)
        | Kind::EnterStandby(_)
        | Kind::Fingerprints(_)
        | Kind::ForgetNode(_)
        | Kind::SetBan(_)
        | Kind::LiftBan(_)
        | Kind::ChangeAccounts(_)
        | Kind::NoteLogin(_)
        | Kind::SetStream(_)
        | Kind::DeleteStream(_)
        | Kind::SetConnector(_)
        | Kind::DeleteConnector(_)
        | Kind::ClaimConnector(_)
        | Kind::EndDelayed(_)
        | Kind::DeleteDelayed(_)
        | Kind::Part(_)
        | Kind::LastPart(_)
        | Kind::DropParts(_)
        | Kind::FormQueues(_)
        | Kind::ForgetOutgoing(_)
        | Kind::UseProtocol(_)
        | Kind::Restore(_) => return None,
    };
    (!client_id.is_empty()).then_some(client_id)
}
