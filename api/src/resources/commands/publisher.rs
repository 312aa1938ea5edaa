//! The sender of a message: a token or a user, with the idempotency key of its request.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use prost::Message as _;
use raftmq_api_types::Code;
use raftmq_plugin_api::secret::sha256;

use crate::api::{Api, Member};
use crate::error::ApiError;
use crate::http::caller::Caller;
use crate::node::{AdminPublication, IdempotencyKey, KeyUse};
use crate::replicated::commands::UserRefusal;
use crate::replicated::streams::UserLogin;
use crate::reply;

/// That is the limit of other APIs, too.
const KEY_BYTES_MAX: usize = 255;

const OTHER_BODY: &str = "An earlier request had this Idempotency-Key, and another body. Nothing was published. Use a new \
    key for each command.";
const NO_ROOM: &str = "The caller has its share of the memory for idempotency keys. Nothing was published. Wait until \
    older keys end, lower http.idempotency_key_lifetime, or raise mqtt.max_queued_bytes.";
const THROTTLED: &str = "The user has reached this node's part of messages_per_second of its role. Nothing was published.";

pub(super) struct Publisher {
    /// `None` for a token.
    pub user: Option<Arc<dyn UserLogin>>,
    /// The name of the token; empty for a user.
    token: String,
    key: Option<HeaderValue>,
}

impl FromRequestParts<Api> for Publisher {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> Result<Self, ApiError> {
        let caller = parts.extensions.remove::<Caller>();
        Ok(Publisher {
            user: parts.extensions.remove(),
            token: caller.map_or_default(|caller| caller.author.by),
            key: key_in(&parts.headers)?,
        })
    }
}

fn key_in(headers: &HeaderMap) -> Result<Option<HeaderValue>, ApiError> {
    let mut keys = headers.get_all("idempotency-key").iter();
    match (keys.next(), keys.next()) {
        (None, _) => Ok(None),
        (Some(key), None) if (1..=KEY_BYTES_MAX).contains(&key.len()) => Ok(Some(key.clone())),
        _ => {
            let message =
                format!("A request can have one Idempotency-Key, of 1 to {KEY_BYTES_MAX} bytes.");
            Err(ApiError::new(Code::InvalidParameter, message))
        }
    }
}

/// The first 16 bytes of the SHA-256 of some parts.
fn hash(parts: &[&[u8]]) -> [u64; 2] {
    let mut all = Vec::new();
    for part in parts {
        all.extend((part.len() as u64).to_le_bytes());
        all.extend_from_slice(part);
    }
    let digest = sha256(&all);
    let (words, _) = digest.as_chunks();
    [words[0], words[1]].map(u64::from_le_bytes)
}

impl Publisher {
    /// The client identifier of a user.
    pub fn own_id(&self) -> Option<&str> {
        self.user.as_ref().map(|user| user.client_id())
    }

    /// No token has the name of a user here.
    pub fn name(&self) -> String {
        match &self.user {
            Some(user) => format!("user {}", user.user().0),
            None => format!("token {}", self.token),
        }
    }

    /// The hashes of the request's key. A repeat must have the same publication, and the same `reply_topic`.
    pub fn key_of(
        &self,
        publication: &AdminPublication,
        reply_topic: &str,
        api: &Api,
    ) -> Option<IdempotencyKey> {
        let key = self.key.as_ref()?;
        let name = self.name();
        let [high, low] = hash(&[name.as_bytes(), key.as_bytes()]);
        Some(IdempotencyKey {
            high,
            low,
            caller: hash(&[name.as_bytes()])[0],
            body: hash(&[&publication.encode_to_vec(), reply_topic.as_bytes()])[0],
            seconds: api.config().idempotency_key_lifetime.as_secs() as u32,
        })
    }

    /// Fails unless this request, or an earlier one with its key, has published the message.
    pub async fn publish(
        &self,
        api: &Api,
        publication: AdminPublication,
    ) -> Result<KeyUse, ApiError> {
        let most = api
            .config()
            .max_payload_bytes
            .max(api.config().max_body_bytes);
        if publication.payload.len() > most {
            let message =
                format!("The payload may have at most {most} bytes. Nothing was published.");
            return Err(ApiError::new(Code::MessageTooLarge, message));
        }
        let key_use = match (&self.user, deputy(api)) {
            (None, None) => api.local().publish(publication).await?,
            (None, Some(member)) => {
                api.ask(&member, |node| {
                    Box::pin(async move { node.publish(publication).await })
                })
                .await?
            }
            (Some(user), None) => user.publish(publication).await?,
            // No other node has checked the login.
            (Some(_), Some(_)) => return Err(drained()),
        };
        match key_use {
            KeyUse::OtherBody => Err(ApiError::new(Code::KeyReused, OTHER_BODY)),
            KeyUse::NoRoom => Err(ApiError::new(Code::TooManyKeys, NO_ROOM)),
            published => Ok(published),
        }
    }

    /// Adds the effect of the key to an answer.
    pub fn telling(&self, key_use: KeyUse, response: Response) -> Response {
        let effect = match key_use {
            _ if self.key.is_none() => return response,
            KeyUse::Unspecified => "ignored",
            KeyUse::New => "new",
            _ => "repeated",
        };
        reply::with_idempotency(response, effect)
    }
}

impl From<UserRefusal> for ApiError {
    fn from(refusal: UserRefusal) -> ApiError {
        match refusal {
            UserRefusal::Login(error) => error.into(),
            UserRefusal::Throttled => ApiError::new(Code::TooManyRequests, THROTTLED),
            UserRefusal::Node(error) => error.into(),
        }
    }
}

pub(super) fn drained() -> ApiError {
    let message = "This node is drained. Nothing was published. Ask another node.";
    ApiError::new(Code::Draining, message)
}

/// The node that publishes for one on standby. A new subscriber would not wait for a retained message of the latter.
fn deputy(api: &Api) -> Option<Member> {
    let view = api.replicated();
    if !view.may_be_standby() || !view.has_lease() {
        return None;
    }
    let serving = view
        .nodes()
        .into_iter()
        .find(|node| node.is_up && node.drain.is_none())?;
    api.known_member(serving.id).ok()
}
