//! Sessions have one owner, move between nodes, and outlast slow clients.

mod before_connack;
mod fleets;
mod one_per_client_id;
mod set_aside;
mod slow_clients;
mod successors;
mod takeover;
mod window;
