//! A certificate of a public CA serves devices and browsers, and the commands do not depend on it.

use std::{fs, net::SocketAddr, path::PathBuf, sync::Arc};

use raftmq_cluster_tests::{
    Authority, Certificate, Cluster, Ran, RawClient, START, Setup, eventually, run_program,
};
use rustls::{
    ClientConfig,
    pki_types::ServerName,
    version::{TLS12, TLS13},
};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{TLS_PORT, at};

const PUBLIC_NAME: &str = "mqtt.example.org";

fn settings(prefix: &str, files: &Certificate) -> String {
    format!(
        "{prefix}_certificate = {:?}\n{prefix}_key = {:?}\n",
        files.certificate, files.key
    )
}

/// One node with a configuration file, as in a container.
struct Site {
    cluster: Cluster,
    file: PathBuf,
}

impl Site {
    async fn start(file: PathBuf, certificates: &str) -> Site {
        let mut site = Site {
            cluster: Setup::nodes(1).build(),
            file,
        };
        site.configure(certificates);
        site.cluster
            .node_mut(1)
            .set("RAFTMQ_CONFIG", site.file.to_str().unwrap());
        site.cluster.start_all();
        site.until(&["health"], |ran| ran.code == Some(0)).await;
        site
    }

    fn ports(&self) -> [SocketAddr; 2] {
        let node = self.cluster.node(1);
        [node.http_address(), at(node, TLS_PORT)]
    }

    fn configure(&self, certificates: &str) {
        let [http, mqtt] = self.ports();
        let text = format!(
            "[http]\naddr = '{http}'\n{certificates}[listener.tls]\ntransport = 'tls'\naddr = '{mqtt}'\n{certificates}"
        );
        fs::write(&self.file, text).unwrap();
    }

    async fn until(&self, command: &[&str], holds: impl Fn(&Ran) -> bool) {
        let node = self.cluster.node(1);
        let address = node.http_address().to_string();
        let environment = [
            ("RAFTMQ_CONFIG", self.file.to_str().unwrap()),
            ("RAFTMQ_NODE_DATA_DIR", node.data_dir().to_str().unwrap()),
            ("RAFTMQ_HTTP_ADDR", &address),
        ];
        eventually(&command.join(" "), START, async || {
            let ran = run_program(command, &environment).await;
            holds(&ran).then_some(()).ok_or_else(|| format!("{ran:?}"))
        })
        .await;
    }
}

async fn handshake(
    address: SocketAddr,
    name: &'static str,
    config: ClientConfig,
) -> Result<TlsStream<TcpStream>, String> {
    let socket = TcpStream::connect(address).await.unwrap();
    let connecting =
        TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(name).unwrap(), socket);
    connecting.await.map_err(|error| error.to_string())
}

/// Makes a port of the node reachable by a name, because a client sends no SNI for an address.
async fn by_name(address: SocketAddr) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut far = TcpStream::connect(address).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    format!("localhost:{port}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_public_name_has_the_public_certificate_and_the_commands_outlive_it() {
    let own = Authority::new("own");
    let public = Authority::new("public");
    // The public certificate also has a name that the commands use.
    let names = ["*.example.org", "localhost"];
    let certificates = settings(
        "tls",
        &own.sign("server", "server", &["raftmq1", "localhost"], 1),
    ) + &settings("sni", &public.sign_expired("site", &names));
    let site = Site::start(own.path("raftmq.toml"), &certificates).await;
    site.until(&["check", "--exit-code"], |ran| {
        let warning = "warning: listener.tls.sni_certificate takes over localhost from";
        ran.code == Some(0)
            && ran.stderr.contains(warning)
            && ran
                .stderr
                .contains("http.sni_certificate takes over localhost from")
            && !ran.stderr.contains("warning: http.sni")
    })
    .await;
    let [http, mqtt] = site.ports();
    let ca = own.ca().display().to_string();
    let url = format!("https://{}", by_name(http).await);
    site.until(
        &["ctl", "--url", &url, "--ca", &ca, "doctor", "--json"],
        |ran| {
            [
                "certificate_expired",
                "http.sni_certificate",
                "listener.tls.sni_certificate",
            ]
            .iter()
            .all(|text| ran.stdout.contains(text))
        },
    )
    .await;
    let node = format!("tls://{}", by_name(mqtt).await);
    site.until(
        &[
            "verify",
            &node,
            "--ca",
            &ca,
            "--only",
            "order",
            "--messages",
            "5",
        ],
        |ran| ran.code == Some(0),
    )
    .await;

    public.sign("site", "site", &names, 2);
    for port in [http, mqtt] {
        for version in [&TLS12, &TLS13] {
            eventually("the renewed certificate", START, async || {
                handshake(port, PUBLIC_NAME, public.client_of(&[version], None)).await
            })
            .await;
            handshake(port, "raftmq1", own.client_of(&[version], None))
                .await
                .unwrap();
        }
    }
    let device = handshake(mqtt, PUBLIC_NAME, public.client(None))
        .await
        .unwrap();
    RawClient::over(device).connected(5, "device").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_reach_the_running_node_whatever_its_files_have_become() {
    let authority = Authority::new("own");
    let [first, other] = ["first", "other"].map(|name| authority.sign(name, name, &[name], 1));
    let site = Site::start(authority.path("raftmq.toml"), &settings("tls", &first)).await;
    for edited in [
        settings("tls", &other),
        String::new(),
        settings("tls", &first).repeat(2),
    ] {
        site.configure(&edited);
        site.until(&["health"], |ran| ran.code == Some(0)).await;
        site.until(&["ctl", "nodes"], |ran| ran.code == Some(0))
            .await;
    }
    fs::copy(&other.certificate, &first.certificate).unwrap();
    site.until(&["ctl", "doctor", "--json"], |ran| {
        ran.stdout.contains("certificate_reload_failed") && ran.stderr.contains("raftmq check")
    })
    .await;
    fs::copy(&other.key, &first.key).unwrap();
    site.until(&["ctl", "cluster", "--json"], |ran| {
        ran.stdout.matches("CN=other").count() == 2
    })
    .await;
}
