//! Requests to a peer over the connection of its link.

use super::Link;
use crate::engine::Engine;
use raftmq_proto::v1::{self, link_client::LinkClient};
use tonic::Status;

/// Asks the peer to process the remaining packets of a client that has reconnected here. Returns when they have
/// taken effect, or with `is_busy`.
///
/// # Errors
/// The peer is not a member, or does not answer.
pub async fn hear_out(
    engine: &Engine,
    link: &Link,
    request: v1::HearOutRequest,
) -> Result<v1::HearOutReply, Status> {
    let Some(channel) = engine.links.channel(engine, link) else {
        return Err(Status::not_found("the node is not a member of the cluster"));
    };
    LinkClient::new(channel)
        .hear_out(request)
        .await
        .map(tonic::Response::into_inner)
}
