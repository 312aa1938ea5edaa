//! The series for Prometheus that show a connect storm, and its progress.

use super::exposition::{Exposition, Labels};
use crate::node::Arrivals;

pub(super) fn tell_arrivals(exposition: &mut Exposition, node: &Labels, arrivals: &Arrivals) {
    let help = "Clients that wait until the node begins their TLS handshake.";
    let waiting = arrivals.handshakes_waiting as f64;
    exposition.gauge("raftmq_tls_handshakes_waiting", help, node.clone(), waiting);
    for (name, help, count) in [
        (
            "raftmq_tls_handshakes_begun_total",
            "TLS handshakes of MQTT clients that the node has begun.",
            arrivals.handshakes_begun,
        ),
        (
            "raftmq_tls_handshakes_abandoned_total",
            "Clients that left before the node began their TLS handshake.",
            arrivals.handshakes_abandoned,
        ),
    ] {
        exposition.counter(name, help, node.clone(), count);
    }
}
