//! Tracks outages of a server. An outage is logged once a minute, and the doctor reports it until it ends.

use super::request::Purpose;
use parking_lot::Mutex;
use raftmq_telemetry::log_limit::LogLimit;
use std::time::Instant;

pub(super) struct Health {
    /// The server's scheme, host and port.
    pub server: String,
    /// The word before "server" in messages.
    role: &'static str,
    /// `None`: the last response was valid.
    outage: Mutex<Option<Outage>>,
    lines: LogLimit,
    recoveries: LogLimit,
}

struct Outage {
    since: jiff::Timestamp,
    problem: String,
    clients: u64,
}

impl Health {
    pub fn new(server: String, purpose: Purpose) -> Health {
        Health {
            server,
            role: match purpose {
                Purpose::Login => "login",
                Purpose::Access | Purpose::Superuser => "access",
            },
            outage: Mutex::new(None),
            lines: LogLimit::new(1),
            recoveries: LogLimit::new(1),
        }
    }

    /// Records a failed request.
    pub fn failed(&self, problem: &str) {
        let clients = {
            let mut outage = self.outage.lock();
            let outage = outage.get_or_insert_with(|| Outage {
                since: jiff::Timestamp::now(),
                problem: String::new(),
                clients: 0,
            });
            problem.clone_into(&mut outage.problem);
            outage.clients += 1;
            outage.clients
        };
        if self.lines.admit(Instant::now()).is_some() {
            let server = &*self.server;
            let role = self.role;
            tracing::warn!(
                server,
                problem,
                clients,
                "the {role} server of rmqtt-auth-http gives no valid answer"
            );
        }
    }

    /// Records a valid response, which ends an outage.
    pub fn answered(&self) {
        let outage = self.outage.lock().take();
        let ended = outage.filter(|_| self.recoveries.admit(Instant::now()).is_some());
        if let Some(Outage { clients, .. }) = ended {
            let server = &*self.server;
            let role = self.role;
            tracing::info!(
                server,
                clients,
                "the {role} server of rmqtt-auth-http answers again"
            );
        }
    }

    /// Describes the current outage, if any.
    pub fn trouble(&self) -> Option<String> {
        let outage = self.outage.lock();
        let Outage {
            since,
            problem,
            clients,
        } = outage.as_ref()?;
        let Health { server, role, .. } = self;
        Some(format!(
            "the {role} server {server} has given no valid answer since {since:.0}, for {clients} requests: {problem}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_lasts_until_the_server_responds() {
        let health = Health::new("http://127.0.0.1/auth".into(), Purpose::Login);
        assert_eq!(health.trouble(), None);
        health.failed("one");
        health.failed("it answers 500");
        let trouble = health.trouble().expect("trouble");
        for word in ["http://127.0.0.1/auth", "2 requests", "it answers 500"] {
            assert!(trouble.contains(word), "{trouble}");
        }
        health.answered();
        assert_eq!(health.trouble(), None);
    }
}
