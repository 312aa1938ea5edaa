//! Runs many seeds. Each gets a process, because statics and generators of random numbers must start anew.

use parking_lot::Mutex;
use std::{
    ops::Range,
    process::{Command, ExitCode},
};

#[derive(Default)]
struct Tally {
    seeds: u64,
    failed: u64,
    simulated_ms: u64,
}

pub fn search(seeds: Range<u64>) -> ExitCode {
    let (seeds, tally) = (Mutex::new(seeds), Mutex::new(Tally::default()));
    let next = || seeds.lock().next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| std::iter::from_fn(next).for_each(|seed| run(seed, &tally)));
        }
    });
    let Tally {
        seeds,
        failed,
        simulated_ms,
    } = tally.into_inner();
    println!(
        "{seeds} seeds, {failed} failed, {:.2} simulated hours",
        simulated_ms as f64 / 3.6e6
    );
    ExitCode::from(u8::from(failed > 0))
}

fn run(seed: u64, tally: &Mutex<Tally>) {
    let program = std::env::current_exe().expect("the path of this program");
    // The folder of a run that crashes goes away with this one.
    let scratch = crate::disk::scratch();
    let mut command = Command::new(program);
    let output = command
        .arg(seed.to_string())
        .env("TMPDIR", scratch.path())
        .output();
    let output = output.expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let time = text
        .split_once(" ms simulated")
        .and_then(|(before, _)| before.rsplit(' ').next());
    let mut tally = tally.lock();
    tally.seeds += 1;
    tally.simulated_ms += time.and_then(|ms| ms.parse().ok()).unwrap_or(0);
    if !output.status.success() {
        tally.failed += 1;
        println!(
            "{text}seed {seed} failed ({}). Replay: cargo run --profile ci -p raftmq-sim -- {seed} info\n",
            output.status
        );
    }
}
