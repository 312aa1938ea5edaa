//! A server that only forwards messages, as a baseline for brokers.

use std::net::SocketAddr;
use std::process::ExitCode;

use raftmq_bench::limit::WireLimit;
use raftmq_bench::open_files;

const USAGE: &str = "\
Passes MQTT messages on with as little work as possible, to compare brokers with

Usage: wirelimit <IP:PORT> [FOLLOWED_IP:PORT]

It speaks MQTT 3.1.1 with QoS 0, 1 and 2, and knows topics without wildcards. With a second address, it repeats
each SUBSCRIBE at the wirelimit there. Each topic may then have one subscriber.
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if matches!(&arguments[..], [help] if help == "--help" || help == "-h") {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let addresses: Result<Vec<SocketAddr>, _> = arguments.iter().map(|it| it.parse()).collect();
    let (address, followed) = match addresses.as_deref() {
        Ok(&[address]) => (address, None),
        Ok(&[address, followed]) => (address, Some(followed)),
        _ => {
            eprintln!(
                "wirelimit: expected the address to listen on, and at most one to follow: IP:PORT"
            );
            return ExitCode::from(2);
        }
    };
    let served = open_files::raise_limit().and_then(|()| {
        let mut server = WireLimit::bind(address)?;
        followed.map_or(Ok(()), |followed| server.follow(followed))?;
        server.run()
    });
    let Err(error) = served;
    eprintln!("wirelimit: {address}: {error}");
    ExitCode::FAILURE
}
