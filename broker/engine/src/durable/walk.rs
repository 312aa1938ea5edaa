//! A walk through all queues, in pieces between which their lock is free.

use raftmq_store::{
    Slice,
    queues::{Queue, Queues, SessionId},
};

/// Sees each queue that exists from its beginning to its end.
#[derive(Default)]
pub(crate) struct Walk {
    /// The next page; `None` outside a walk.
    page: Option<usize>,
}

impl Walk {
    pub fn begin(&mut self) {
        self.page = Some(0);
    }

    pub fn is_running(&self) -> bool {
        self.page.is_some()
    }

    /// The page that the next step visits.
    pub fn next_page(&self) -> Option<usize> {
        self.page
    }

    /// Passes the next page without a visit.
    pub fn skip(&mut self, slice: &mut Slice) {
        slice.spend(1);
        self.page = self.page.map(|number| number + 1);
    }

    /// Visits the next few hundred queues, or ends the walk.
    pub fn advance(
        &mut self,
        queues: &Queues,
        slice: &mut Slice,
        mut visit: impl FnMut(SessionId, &Queue),
    ) {
        let Some(number) = self.page.take() else {
            return;
        };
        if let Some(page) = queues.page(number) {
            self.page = Some(number + 1);
            slice.spend(1);
            for (session, queue) in page {
                slice.spend(1);
                visit(session, queue);
            }
        }
    }
}
