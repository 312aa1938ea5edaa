//! The end of a connection.
//!
//! | module | concern |
//! | --- | --- |
//! | `end` | ends a connection, and releases its session in the table |
//! | `releases` | the releases that the table has not decided yet |
//! | `flapping` | reports broken connections to `rmqtt-flapping-detect` |

pub(super) mod end;
mod flapping;
pub(super) mod releases;
