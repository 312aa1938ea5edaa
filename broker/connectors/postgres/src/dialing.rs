//! Finds the server that takes writes. Each has its own time limit for the whole login, as with libpq.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use raftmq_connector_api::{Failure, Setup};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::config::Host;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::address::{Address, Server};
use crate::failure::of_login;

/// A server that is silent for this long gets company from the next one. So a frozen one delays no connection for long.
const HEAD_START: Duration = Duration::from_secs(2);

/// A client, and the task that serves its socket.
pub(crate) type Dialed = (Client, JoinHandle<()>);

pub(crate) async fn dial(address: &Address, setup: &Setup) -> Result<Dialed, Failure> {
    let tls = address
        .tls(&setup.definition.name)
        .map_err(Failure::Misconfigured)?;
    let tls = MakeRustlsConnect::new(tls);
    // Below the runner's limit, so that the error can name each server.
    let limit = address
        .config
        .get_connect_timeout()
        .copied()
        .unwrap_or(setup.timeout / 2);
    let at_host = async |host: Server| {
        let at_address = |server| Box::pin(log_in(address, server, setup, tls.clone(), limit));
        first_of(
            addresses_of(host)
                .await
                .into_iter()
                .map(at_address)
                .collect(),
        )
        .await
    };
    first_of(
        address
            .servers()
            .into_iter()
            .map(|host| Box::pin(at_host(host)))
            .collect(),
    )
    .await
}

/// The library reports a name that cannot be resolved.
async fn addresses_of(server: Server) -> Vec<Server> {
    let (Host::Tcp(name), None) = (&server.host, server.address) else {
        return vec![server];
    };
    let found = tokio::net::lookup_host((name.clone(), server.port)).await;
    let at = |socket: std::net::SocketAddr| Server {
        address: Some(socket.ip()),
        ..server.clone()
    };
    let all = Vec::from_iter(found.into_iter().flatten().map(at));
    if all.is_empty() { vec![server] } else { all }
}

/// Begins the attempts in turn, and returns the first connection. Otherwise the failure names each cause.
async fn first_of(
    attempts: Vec<impl Future<Output = Result<Dialed, Failure>>>,
) -> Result<Dialed, Failure> {
    let (mut waiting, mut begun) = (attempts.into_iter(), FuturesUnordered::new());
    let (mut causes, mut needs_operator) = (Vec::new(), false);
    loop {
        begun.extend(waiting.next());
        match timeout(HEAD_START, begun.next()).await {
            Err(_) => {}
            Ok(Some(Ok(dialed))) => return Ok(dialed),
            Ok(Some(Err(failure))) => {
                needs_operator |= matches!(failure, Failure::Misconfigured(_));
                causes.push(failure.to_string());
            }
            Ok(None) => break,
        }
    }
    causes.dedup();
    Err(match needs_operator {
        true => Failure::Misconfigured(causes.join("; ")),
        false => Failure::Unavailable(causes.join("; ")),
    })
}

async fn log_in(
    address: &Address,
    server: Server,
    setup: &Setup,
    tls: MakeRustlsConnect,
    limit: Duration,
) -> Result<Dialed, Failure> {
    let mut config = address.config_for(&server);
    if let Some(password) = setup.secret("password") {
        config.password(password);
    }
    if config.get_application_name().is_none() {
        config.application_name(format!("raftmq {}", setup.definition.name));
    }
    let action = format!("connect to {server}");
    let late = |_| Failure::Unavailable(format!("cannot {action}: no answer within {limit:?}"));
    let connected = timeout(limit, config.connect(tls)).await.map_err(late)?;
    let (client, driver) = connected.map_err(|error| of_login(&action, &error))?;
    let driver = tokio::spawn(async move {
        if let Err(error) = driver.await {
            tracing::debug!(%error, "the connection to PostgreSQL has ended");
        }
    });
    Ok((client, driver))
}
