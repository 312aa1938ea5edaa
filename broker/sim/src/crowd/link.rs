//! A connection of a device or of the dispatcher.

use crate::{
    accounts::USERS,
    client::{Closed, Wire},
    cluster::Cluster,
    history::KEEP_ALIVE_SECONDS,
    machine::now_ms,
    network::CLIENTS,
};
use rand::{RngExt, rngs::StdRng};
use rumqttc::v5::mqttbytes::v5::{Connect, ConnectProperties, Login, Packet};

pub struct Link {
    pub wire: Wire,
    pub is_accepted: bool,
    heard_at_ms: u64,
}

impl Link {
    /// Connects to any node, as the user that never changes. A session without `properties` is an ordinary one.
    pub fn open(
        cluster: &Cluster,
        (client_id, port): (String, usize),
        properties: Option<ConnectProperties>,
        dice: &mut StdRng,
    ) -> Link {
        let node = dice.random_range(cluster.ids());
        let mut wire = Wire::new(cluster.network.open(CLIENTS, node, port));
        let accounts = cluster.history.accounts.0.first();
        let login = accounts.map(|it| Login::new(USERS[0], &it.users[0].password));
        let connect = Connect {
            keep_alive: KEEP_ALIVE_SECONDS,
            client_id,
            clean_start: properties.is_none(),
            properties,
        };
        wire.send(&Packet::Connect(connect, None, login));
        Link {
            wire,
            is_accepted: false,
            heard_at_ms: now_ms(),
        }
    }

    /// Sends the answers to the earlier packets, and takes the next one.
    pub fn next(&mut self) -> Result<Option<Packet>, Closed> {
        self.wire.flush();
        let packet = self.wire.receive()?;
        if packet.is_some() {
            self.heard_at_ms = now_ms();
        }
        Ok(packet)
    }

    pub fn silent_ms(&self) -> u64 {
        now_ms() - self.heard_at_ms
    }
}
