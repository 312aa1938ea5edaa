//! A server that only forwards messages, as a baseline for brokers.

use std::net::SocketAddr;
use std::process::ExitCode;

use raftmq_bench::limit::WireLimit;
use raftmq_bench::open_files;

const USAGE: &str = "\
Passes MQTT messages on with as little work as possible, to compare brokers with

Usage: wirelimit <IP:PORT>

It speaks MQTT 3.1.1 with QoS 0, 1 and 2, and knows topics without wildcards.
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let address = match &arguments[..] {
        [help] if help == "--help" || help == "-h" => {
            print!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        [address] => address.parse::<SocketAddr>().ok(),
        _ => None,
    };
    let Some(address) = address else {
        eprintln!("wirelimit: expected one argument, the address to listen on: IP:PORT");
        return ExitCode::from(2);
    };
    let served = open_files::raise_limit().and_then(|()| WireLimit::bind(address)?.run());
    let Err(error) = served;
    eprintln!("wirelimit: {address}: {error}");
    ExitCode::FAILURE
}
