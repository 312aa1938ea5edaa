//! One subscription of a session. An ordinary one takes 24 bytes and no allocation of its own.

use std::ops::Deref;
use std::sync::Arc;

use raftmq_proto::v1;

use super::Session;
use super::sessions::share_of;
use super::subscribers::{Granted, Route};

/// One subscription of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription(Form);

/// The fields that every [`Subscription`] has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Topic filter without `$share/<group>/`.
    pub filter: Arc<str>,
    /// Subscription options, MQTT 5 §3.8.3.1.
    pub options: u8,
    /// Subscription identifier; 0: none.
    pub id: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Ordinary(Terms),
    Extended(Box<Extended>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Extended {
    terms: Terms,
    share: Option<Arc<str>>,
    limit: u32,
}

impl Deref for Subscription {
    type Target = Terms;

    #[inline]
    fn deref(&self) -> &Terms {
        match &self.0 {
            Form::Ordinary(terms) => terms,
            Form::Extended(extended) => &extended.terms,
        }
    }
}

impl Subscription {
    pub(super) fn new(filter: Arc<str>, wanted: &v1::Subscription) -> Subscription {
        let terms = Terms {
            filter,
            options: wanted.options as u8,
            id: wanted.id,
        };
        if wanted.share.is_empty() && wanted.limit == 0 {
            return Subscription(Form::Ordinary(terms));
        }
        Subscription(Form::Extended(Box::new(Extended {
            terms,
            share: share_of(wanted).map(Into::into),
            limit: wanted.limit,
        })))
    }

    /// The subscription as commands and snapshots have it.
    pub(super) fn stored(&self) -> v1::Subscription {
        v1::Subscription {
            filter: self.filter.to_string(),
            share: self
                .share()
                .map(|share| share.to_string())
                .unwrap_or_default(),
            options: u32::from(self.options),
            id: self.id,
            limit: self.limit(),
        }
    }

    fn extended(&self) -> Option<&Extended> {
        match &self.0 {
            Form::Ordinary(_) => None,
            Form::Extended(extended) => Some(extended),
        }
    }

    /// Share group; `None`: an ordinary subscription.
    pub fn share(&self) -> Option<&Arc<str>> {
        self.extended()?.share.as_ref()
    }

    /// How many sessions may have such a subscription of this filter; 0: any number.
    pub fn limit(&self) -> u32 {
        self.extended().map_or(0, |extended| extended.limit)
    }

    /// The subscription of `session` as input for the routing index.
    pub(super) fn route<'a>(&'a self, session: &'a Session) -> Route<'a> {
        Route {
            client_id: &session.client_id,
            node: session.node,
            is_persistent: session.is_persistent,
            filter: &self.filter,
            text: Some(&self.filter),
            share: self.share().map(|share| &**share),
            granted: Granted {
                options: self.options,
                id: self.id,
            },
            is_limited: self.limit() > 0,
        }
    }
}
