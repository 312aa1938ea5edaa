//! The login of a user, as the HTTP API uses it.

use futures::future::BoxFuture;
use raftmq_api::{
    NodeError,
    commands::{UserCommands, UserRefusal},
    node::{AdminPublication, KeyUse},
    streams::{UserLogin, UserRights},
};
use raftmq_engine::{
    HttpLogin, StreamRights,
    admin::{self, PublishError, UserError},
};
use raftmq_plugin_api::LoginError;

pub(super) struct Login(pub HttpLogin);

impl UserLogin for Login {
    fn rights(
        &self,
        stream: &str,
        filter: Option<&str>,
    ) -> Result<Box<dyn UserRights>, LoginError> {
        let rights = self.0.rights(stream, filter)?;
        Ok(Box::new(Rights(rights)))
    }

    fn user(&self) -> (&str, u32) {
        self.0.user()
    }
}

struct Rights(StreamRights);

impl UserRights for Rights {
    fn visible<'t>(&self, topic: &'t str) -> Option<&'t str> {
        self.0.visible(topic)
    }
}

impl UserCommands for Login {
    fn client_id(&self) -> &str {
        self.0.client_id()
    }

    fn publish(&self, publication: AdminPublication) -> BoxFuture<'_, Result<KeyUse, UserRefusal>> {
        Box::pin(async move {
            let published = admin::publish_as_user(&self.0, publication).await;
            published.map_err(|error| match error {
                UserError::Login(error) => UserRefusal::Login(error),
                UserError::Throttled => UserRefusal::Throttled,
                UserError::Publish(error) => UserRefusal::Node(node_error(error)),
            })
        })
    }

    fn reply_topic<'f>(&'f self, name: &'f str) -> BoxFuture<'f, Result<String, LoginError>> {
        Box::pin(admin::reply_topic_of(&self.0, name))
    }
}

pub(super) fn node_error(error: PublishError) -> NodeError {
    match error {
        PublishError::Refused(why) => NodeError::Refused(why),
        PublishError::NotServing(why) => NodeError::NotServing(why),
        PublishError::TooLarge(why) => NodeError::TooLarge(why),
        PublishError::TableFull(why) => NodeError::TableFull(why),
        PublishError::QueuesFull(why) => NodeError::QueuesFull(why),
        PublishError::NotKept(why) => NodeError::NotKept(why),
    }
}
